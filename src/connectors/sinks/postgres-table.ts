/** Reads what the sink needs to know about its table from the system catalogs. That takes no lock and needs no privilege. */
import type pg from 'pg'

const FIXED_COLUMNS = ['id', 'time', 'topic', 'payload', 'qos', 'retain', 'client_id', 'properties']
const ID_LENGTH_MAX = 80

/** The columns that the sink fills. */
export interface Layout {
  readonly isMapped: boolean
  /** The mapping's templates, by column. */
  readonly templates?: Readonly<Record<string, string>>
  readonly filled: readonly string[]
  /** The columns whose values are the same in a replay. */
  readonly stable: readonly string[]
  /** The column that holds the message id. A mapping may have none. */
  readonly id: string | undefined
}

export function layoutOf(columns: Readonly<Record<string, string>> | undefined): Layout {
  if (columns === undefined)
    return { isMapped: false, filled: FIXED_COLUMNS, stable: FIXED_COLUMNS.slice(0, 6), id: 'id' }
  const filled = Object.keys(columns)
  const id = filled.find(name => /^\$\{\s*id\s*\}$/.test(columns[name] ?? ''))
  return { isMapped: true, templates: columns, filled, stable: filled, id }
}

interface Column {
  readonly name: string
  readonly type: string
  readonly isText: boolean
  /** The length limit of `varchar(n)` or `char(n)`, or a negative number. */
  readonly length: number
  readonly isNotNull: boolean
  readonly hasDefault: boolean
}

/** A unique or exclusion constraint of the table or of one of its partitions. */
interface Key {
  readonly name: string
  /** An expression appears as null. */
  readonly columns: readonly (string | null)[]
  /** True if it belongs to the table itself, and ON CONFLICT can name it by its columns. */
  readonly isArbiter: boolean
  readonly isDeferrable: boolean
  readonly canSelect: boolean
}

export interface Table {
  /** False for a view or a foreign table, whose keys are unknown. */
  readonly isTable: boolean
  /** The row type as written in SQL. It is qualified if a built-in type has the table's name. */
  readonly rowType: string
  /** True if a trigger or rule may change rows, skip them, or store them elsewhere. */
  readonly isIntercepted: boolean
  readonly columns: readonly Column[]
  readonly keys: readonly Key[]
}

// In `tgtype`, 7 selects row-level BEFORE INSERT triggers. `indclass` has one element per key column, without INCLUDE columns.
const QUERY = `
  WITH RECURSIVE tree (oid) AS (
    SELECT to_regclass($1)::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid)
  SELECT relkind IN ('r', 'p') AS "isTable", format_type(reltype, NULL) AS "rowType",
    relhasrules OR EXISTS (SELECT FROM pg_trigger JOIN tree ON tgrelid = tree.oid WHERE tgtype & 7 = 7) AS "isIntercepted",
    (SELECT coalesce(json_agg(found), '[]') FROM (
      SELECT attname AS name, format_type(atttypid, NULL) AS type, typcategory = 'S' AS "isText", atttypmod - 4 AS length,
        attnotnull AS "isNotNull", atthasdef OR attidentity <> '' OR typdefault IS NOT NULL AS "hasDefault"
      FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
      WHERE attrelid = own.oid AND attnum > 0 AND NOT attisdropped) AS found) AS columns,
    (SELECT coalesce(json_agg(found), '[]') FROM (
      SELECT (SELECT relname FROM pg_class WHERE oid = indexrelid) AS name, json_agg(attname) AS columns,
        indrelid = own.oid AND indisunique AND indisvalid AND indpred IS NULL AS "isArbiter", NOT indimmediate AS "isDeferrable",
        bool_and(has_column_privilege(indrelid, attnum, 'SELECT')) AS "canSelect"
      FROM pg_index JOIN tree ON indrelid = tree.oid CROSS JOIN generate_subscripts(indclass, 1) AS at
        LEFT JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[at]
      WHERE indisunique OR indisexclusion GROUP BY indexrelid, 3, 4) AS found) AS keys
  FROM pg_class AS own WHERE oid = to_regclass($1)`

/** `name` is quoted as in SQL. Resolves to undefined if there is no such table. */
export async function readTable(client: pg.Client, name: string): Promise<Table | undefined> {
  return (await client.query<Table>(QUERY, [name])).rows[0]
}

/** True if a conflict on this key shows that the message is already stored. */
export function isIdKey({ columns }: Key, { id }: Layout): boolean {
  return id !== undefined && columns.includes(id)
}

/** The key that catches replays. */
export function replayKeyOf({ keys }: Table, layout: Layout): Key | undefined {
  return keys.find(
    key =>
      key.isArbiter && isIdKey(key, layout) && key.columns.every(name => layout.stable.includes(name ?? '')),
  )
}

/** Describes the faults of a table that an empty INSERT does not reveal, each with its remedy. */
export function faultsOf(table: Table, layout: Layout): string[] {
  const { id, isMapped, filled } = layout
  const faults: string[] = []
  if (table.isTable && id !== undefined && replayKeyOf(table, layout) === undefined)
    faults.push(
      `it has no primary key or unique index on ${id}, so replays are stored twice; add PRIMARY KEY (${id}), or (${id}, time)`,
    )
  for (const { name, type, isText, length, isNotNull, hasDefault } of table.columns) {
    if (name === id && isText && length >= 0 && length < ID_LENGTH_MAX)
      faults.push(
        `the column ${name} holds ${length} characters, but an id may have ${ID_LENGTH_MAX}; use the type text`,
      )
    if (!isMapped && name === 'time' && (type === 'date' || type.startsWith('time ')))
      faults.push(`the column time has the type ${type}, which drops a part of the value; use timestamptz`)
    if (!isNotNull || table.isIntercepted) continue
    if (!isMapped && (name === 'client_id' || name === 'properties'))
      faults.push(
        `the column ${name} is NOT NULL, but some messages have no value for it; drop the constraint`,
      )
    else if (!filled.includes(name) && !hasDefault)
      faults.push(`the column ${name} is NOT NULL, but the sink does not fill it; give it a default`)
  }
  return faults
}
