/** Renders docs/reference/CONFIGURATION.md from the configuration schema. */
import { isReloadable } from '../../src/config/config-reload.ts'
import { z } from 'zod'
import { configKeys, type ConfigKey } from '../../src/config/config-keys.ts'
import { MS_MAX } from '../../src/schemas/schema-values.ts'

const INTRODUCTION = `# Configuration reference

Generated from the schema by \`npm run references\`; do not edit.

Every key can be set in three ways. A flag overrides an environment variable, which overrides the file.

| Source | Example | Convention |
| - | - | - |
| Flag | \`--mqtt.keepAliveMax 60\` | the dotted key |
| Environment variable | \`GRAPEVINE_MQTT__KEEP_ALIVE_MAX=60\` | upper case, two underscores between sections and one between words |
| YAML file (\`--config\`) | \`mqtt: { keepAliveMax: 60 }\` | one mapping per section |

Without \`--config\`, commands read the file that \`GRAPEVINE_DEFAULT_CONFIG\` names, if it exists. In a [container](../operate/DOCKER.md) that runs a node,
they take that node's file and flags.

In flags and variables, a list is comma-separated and a list of mappings is inline YAML. Relative paths
start at the working directory. Unknown keys and unknown \`GRAPEVINE_\` variables are errors. \`grapevine config check FILE\` validates a file, and
\`grapevine config print\` shows each effective value and its source. It prints \`***\` for secrets, and for the parts of HTTP URLs and headers that may
be credentials, so its output cannot replace the file.

Variables such as \`\${NAME}\` are not expanded in a file. A token or secret whose whole value is such a placeholder is refused: leave the key out,
and set its \`GRAPEVINE_\` variable instead. A file that a key names, such as a password or a certificate, must be a regular file or a link to one.

## Values

These forms are accepted in the file, in variables and in flags. \`parseConfig\` and the admin API take plain numbers and booleans.

| Type | Examples | Rules |
| - | - | - |
| milliseconds, seconds | \`500ms\`, \`10s\`, \`1h30m\`, \`1.5d\`, \`2 weeks\` | Units: \`ms\`, \`s\`, \`m\`, \`h\`, \`d\`, \`w\`. A plain number is in the key's unit, and the value must be a whole number of that unit. |
| bytes | \`1GB\`, \`512MiB\`, \`512Mi\` | \`kB\`, \`MB\`, \`GB\` and \`TB\` are powers of 1000; \`KiB\`, \`MiB\`, \`GiB\` and \`TiB\` of 1024. \`512M\` is ambiguous and refused. A plain number is in bytes. |
| boolean | \`true\`, \`yes\`, \`on\`, \`1\`; \`false\`, \`no\`, \`off\`, \`0\` | Case is ignored. A flag without a value means true. |
| choice | \`info\`, \`INFO\` | Case is ignored, except in lists. |
| string | \`node-1\`, \`007\` | A number is taken as it is written. |
| etcd endpoint, \`mesh.announce\` | \`10.0.0.1:2379\`, \`"[fd00::1]:7883"\` | \`host:port\` stands for an \`http\` URL or a TCP multiaddr. For etcd over TLS, write \`https://\`. |

## Reloading

\`grapevine reload\` and SIGHUP read the configuration file again, and apply the keys that are marked "yes" below. Flags and variables still take
precedence. The command names the other changed keys, which need a restart. A reload also reads the files whose keys are marked "contents". If any
file is invalid, nothing changes.

## File limits

A configuration file may have 1 MiB, 150,000 YAML tokens, 32 levels of nesting, 200 aliases, and 50,000 values with aliases expanded. That is enough
for several thousand declared queues. A file beyond a limit is refused with \`CONFIG_FILE_UNREADABLE\`.
`

/** Keys that name a file which a reload re-reads: credentials, the ACL, `auth.caFile` and the listeners' TLS files. */
const RELOADED = /^(admin|auth|mqtt)\..*([fF]ile|jwks)$/

export function configurationMarkdown(): string {
  const keys = configKeys()
  const sectionOf = ({ path }: ConfigKey): string => path.replace(/\..*/, '')
  const sections = [...new Set(keys.map(sectionOf))].map(section => {
    const rows = keys.filter(key => sectionOf(key) === section).flatMap(key => rowsOf(key.path, key))
    return [
      `## ${section}`,
      '',
      '| Key | Type | Default | Reload | Description |',
      '| - | - | - | - | - |',
      ...rows,
      '',
    ]
  })
  return [INTRODUCTION, ...sections.flat()].join('\n')
}

/** Returns the row of a key, followed by those of its list items at any depth. */
function rowsOf(path: string, key: ConfigKey): string[] {
  return [row(path, key), ...key.items.flatMap(item => rowsOf(`${path}[].${item.path}`, item))]
}

function row(path: string, key: ConfigKey): string {
  // Text outside code spans must not be taken for Markdown or HTML.
  const description = key.description.replace(/`[^`]*`|[<*[$|]/g, found =>
    found.length > 1 ? found : `\\${found}`,
  )
  return `| \`${path}\` | ${typeOf(key)} | ${defaultOf(path, key)} | ${isReloadable(path) ? 'yes' : RELOADED.test(path) ? 'contents' : 'no'} | ${description} |`
}

function codeList(values: readonly string[]): string {
  return values.map(value => `\`${value}\``).join(', ')
}

function typeOf({ kind, unit, choices, schema }: ConfigKey): string {
  if (choices !== undefined) return codeList(choices)
  if (kind === 'list') {
    const { items } = z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' })
    const values = (items as { enum?: string[] } | undefined)?.enum
    if (values !== undefined) return `list of ${codeList(values)}`
  }
  if (kind === 'text' && schema instanceof z.ZodOptional) {
    if (schema.unwrap() instanceof z.ZodRecord) return 'mapping'
    if (schema.unwrap() instanceof z.ZodUnknown) return 'string or mapping'
  }
  if (kind !== 'number')
    return { text: 'string', boolean: 'boolean', list: 'list', objects: 'list of mappings' }[kind]
  const json = z.toJSONSchema(schema, { io: 'input' })
  const alternatives = (json.anyOf ?? [json]).map(({ const: literal, minimum = 0, maximum = Infinity }) => {
    if (literal !== undefined) return `\`${String(literal)}\``
    const type = unit ?? 'integer'
    return maximum === MS_MAX || maximum >= 2 ** 40 ? `${type} ≥ ${minimum}` : `${type} ${minimum}–${maximum}`
  })
  return alternatives.join(' or ')
}

function defaultOf(path: string, { defaultValue, schema }: ConfigKey): string {
  // This default depends on the machine.
  if (path === 'node.id') return 'see description'
  if (defaultValue === undefined) return schema.safeParse(undefined).success ? 'unset' : 'required'
  return `\`${typeof defaultValue === 'string' && defaultValue !== '' ? defaultValue : JSON.stringify(defaultValue)}\``
}
