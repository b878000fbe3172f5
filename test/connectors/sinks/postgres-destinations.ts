import { PostgresServer, SINK_COLUMNS } from '../../../bench/peers/postgres-server.ts'
import type { Destinations } from '../../contract/destination-contract.ts'
import { FaultProxy } from '../../support/fault-proxy.ts'

/** Tables whose trigger raises an exception for the payload `poison`. The sink's user has only the INSERT privilege. */
export async function startPostgresDestinations(): Promise<
  Destinations & { readonly server: PostgresServer }
> {
  const server = await PostgresServer.start()
  const proxy = await FaultProxy.start(server.port)
  await server.query(`CREATE USER sink PASSWORD 'secret';
    CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'poison'; END $$`)
  return {
    server,
    window: 1000,
    refusedMessage: name => ({ topic: `${name}/0`, payload: 'poison' }),
    async create(name) {
      await server.query(`CREATE TABLE "${name}" (${SINK_COLUMNS}, arrival bigint GENERATED ALWAYS AS IDENTITY);
        CREATE TRIGGER refuse AFTER INSERT ON "${name}" FOR EACH ROW WHEN (NEW.payload = 'poison') EXECUTE FUNCTION refuse();
        GRANT INSERT ON "${name}" TO sink`)
      const url = `postgres://sink@127.0.0.1:${proxy.port}/postgres`
      const select = `SELECT encode(payload, 'escape') AS payload FROM "${name}" ORDER BY arrival`
      return {
        proxy,
        keys: { type: 'postgres', filters: [`${name}/#`], url, passwordFile: 'password', table: name },
        stored: async () => (await server.query<{ payload: string }>(select)).map(({ payload }) => payload),
      }
    },
    async close() {
      await Promise.all([proxy.close(), server.close()])
    },
  }
}
