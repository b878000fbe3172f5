/** Import rules; see "Code map" in ARCHITECTURE.md. */
const cores = ['src/mqtt', 'src/storage', 'src/mesh', 'src/listeners', 'gossip', 'coordination', 'routing']

const otherFolders =
  'admin|auth|backup|config|data-tools|embedding|health|http|listeners|managed-etcd|mesh|mqtt|node|observability|postgres|schemas|storage|system|webhooks|workers'

/**
 * Every remaining folder of src is a feature above the MQTT core. Like the cores, features run in the simulator, except for their adapters.
 */
const features = `^src/(?!(?:${otherFolders})/)[^/]+/`
const featureAdapters = '^src/(connectors/(types|mapping|sinks)|rules/pipeline)/'

/** The only cores that may use Node's socket internals. */
const socketOwners = ['src/mesh', 'src/listeners']
const socketInternals = '^src/system/socket-internals\\.ts$'
/** The listeners empty V8's young generation, tune the allocator, and ask the kernel for the peer of a reset connection. */
const listenerSystemCalls = '^src/system/(collector|buffer-reuse|reset-peer)\\.ts$'

/** Matches a package at any depth of node_modules. */
const vendor = names => `node_modules/(${names})/`

const vendors = [
  {
    names: '@libp2p|@multiformats|libp2p|@chainsafe',
    only: '^src/mesh/|^(gossip/gossipsub-adapter|sim/convergence/gossipsub-host)\\.ts$',
  },
  { names: 'etcd3', only: '^coordination/etcd/' },
  { names: 'level|classic-level|abstract-level', only: '^src/storage/' },
  { names: 'fastify', only: '^src/admin/' },
  { names: 'yargs|@inquirer', only: '^cli/' },
  { names: 'mqtt-packet', only: '^src/(mqtt|connectors/bridges)/|^sim/clients/' },
  { names: 'pg|@platformatic', only: '^src/connectors/sinks/(postgres|kafka)-[a-z]+\\.ts$|^src/postgres/' },
  { names: '@marcbachmann|ajv|ajv-formats', only: '^src/rules/pipeline/' },
  { names: 're2js', only: '^src/(rules/pipeline|auth/emqx)/' },
  { names: 'undici', only: '^src/http/' },
  { names: 'jose', only: '^src/auth/' },
  { names: 'ws', only: '^src/listeners/' },
  {
    names: 'zod',
    only: '^src/(config|schemas|admin|connectors|rules/pipeline)/|^sim/convergence/scenario\\.ts$',
  },
  { names: 'yaml', only: '^(src/config|cli)/' },
  { names: 'pino|@opentelemetry', only: '^src/observability/' },
]

/** Folders of src, and the folders above them, which they must not import. */
const layers = {
  node: 'workers|data-tools',
  'managed-etcd': 'node|workers|data-tools',
  backup: 'node|workers|data-tools',
  connectors: 'config',
  webhooks: 'config',
  health: '(?!health/|schemas/)[^/]+',
  http: '(?!http/)[^/]+',
  schemas: '(?!schemas/)[^/]+',
}

/** The only files in src/node that may import adapters. */
const wiring = '^src/node/wiring/'
const adapters = [
  '^src/(storage|mesh|listeners|admin|system|config|http|observability|webhooks|postgres|backup|managed-etcd|data-tools)/',
  '^coordination/(etcd|embedded)/|^gossip/gossipsub-adapter\\.ts$',
  featureAdapters,
].join('|')

module.exports = {
  forbidden: [
    {
      name: 'no-cycles',
      severity: 'error',
      comment: 'Merge modules that import each other, or move the shared part into a third module.',
      from: {},
      to: { circular: true },
    },
    {
      name: 'resolvable',
      severity: 'error',
      from: {},
      to: { couldNotResolve: true },
    },
    {
      name: 'core-is-a-leaf',
      severity: 'error',
      comment: 'core must not import other folders, node: modules, or any package but the text decoder.',
      from: { path: '^core/' },
      to: { pathNot: `^core/|${vendor('@exodus/bytes')}` },
    },
    ...Object.entries(layers).map(([folder, above]) => ({
      name: `${folder}-imports-downward`,
      severity: 'error',
      comment: 'Move the shared code to a lower folder.',
      from: { path: `^src/${folder}/` },
      to: { path: `^src/(${above})/` },
    })),
    ...cores.map(folder => ({
      name: `${folder.replace('src/', '')}-stands-alone`,
      severity: 'error',
      comment: `${folder} may import only core and itself; src/node combines them.`,
      from: { path: `^${folder}/` },
      to: {
        pathNot: [
          `^${folder}/|^core/|node_modules`,
          ...(socketOwners.includes(folder) ? [socketInternals] : []),
          ...(folder === 'src/listeners' ? [listenerSystemCalls] : []),
        ],
        dependencyTypesNot: ['core'],
      },
    })),
    {
      name: 'cores-without-node',
      severity: 'error',
      comment:
        'Cores and features also run in the simulator, so they must use ports instead of node: modules.',
      from: {
        path: ['^(src/mqtt|src/health|routing|gossip|coordination)/', features],
        pathNot: adapters,
      },
      // `buffer` is allowed because it does no I/O; src/mqtt uses `Buffer` and `isUtf8`.
      to: { dependencyTypes: ['core'], pathNot: '^(node:)?buffer$' },
    },
    {
      name: 'features-without-adapters',
      severity: 'error',
      comment: 'Features do no I/O; src/node/wiring passes adapters to them through ports.',
      from: { path: features, pathNot: featureAdapters },
      to: { path: [adapters, '^src/(auth|embedding)/', vendor('zod')] },
    },
    {
      name: 'features-below-node',
      severity: 'error',
      comment: 'A feature declares the ports that it needs, and src/node/assembly supplies them.',
      from: { path: features },
      to: { path: '^src/(node|workers)/' },
    },
    {
      name: 'only-wiring-knows-adapters',
      severity: 'error',
      comment: 'src/node depends on ports; only src/node/wiring may import adapters.',
      from: { path: '^src/node/', pathNot: wiring },
      // data-dir.ts does its own file I/O.
      to: { path: adapters, pathNot: '^src/system/private-directory\\.ts$' },
    },
    {
      name: 'operators-side-below-nodes',
      severity: 'error',
      comment: 'Configuration, admin, logging and webhooks use only ports; only cli starts nodes.',
      from: { path: '^src/(admin|config|observability|system|webhooks)/' },
      to: {
        path: ['^src/(node|mqtt|mesh|storage|listeners)/|^(gossip|coordination|routing)/', features],
        pathNot: featureAdapters,
      },
    },
    {
      name: 'queues-behind-their-port',
      severity: 'error',
      comment: 'Only connectors, which are built on queues, may import the subfolders of src/queues.',
      from: { path: '^(cli|src)/', pathNot: '^src/(queues|connectors)/' },
      // The router needs the ordering key to choose a partition.
      to: { path: '^src/queues/.*/', pathNot: '/key-order\\.ts$' },
    },
    {
      name: 'auth-stands-alone',
      severity: 'error',
      comment: 'src/auth implements the access ports of core and knows nothing else of the broker.',
      from: { path: '^src/auth/' },
      to: {
        path: '^(src|gossip|coordination|routing)/',
        pathNot: '^src/(auth|http|postgres)/|^src/system/(free-heap|socket-progress)\\.ts$',
      },
    },
    {
      name: 'node-without-auth-or-workers',
      severity: 'error',
      comment:
        'Nodes get access control through ports; only the wiring and the command line assemble it or run workers.',
      from: { path: '^src/(node|admin|config)/', pathNot: wiring },
      to: { path: '^src/(auth|workers)/' },
    },
    {
      name: 'workers-without-broker-internals',
      severity: 'error',
      comment:
        'src/workers supervises processes and hands over sockets; it never handles MQTT or routes messages.',
      from: { path: '^src/workers/' },
      to: { path: ['^src/(mqtt|storage|auth)/|^(gossip|routing)/', features] },
    },
    {
      name: 'cli-is-the-top-layer',
      severity: 'error',
      comment: 'Move the shared code to a lower folder.',
      from: { pathNot: '^cli/' },
      to: { path: '^cli/' },
    },
    {
      name: 'cli-through-node',
      severity: 'error',
      comment: 'The command line starts nodes through src/node.',
      from: { path: '^cli/' },
      to: {
        path: ['^src/(mqtt|mesh|storage|listeners)/|^(gossip|coordination|routing)/', features],
        pathNot: featureAdapters,
      },
    },
    {
      name: 'production-without-laboratory',
      severity: 'error',
      comment: 'Production never imports sim, test or bench; cli may load them on demand.',
      from: { path: '^(core|src|gossip|coordination|routing)/' },
      to: { path: '^(sim|test|bench)/' },
    },
    {
      name: 'cli-loads-laboratory-on-demand',
      severity: 'error',
      from: { path: '^cli/' },
      to: { path: '^(sim|test|bench)/', dependencyTypesNot: ['dynamic-import', 'type-only'] },
    },
    {
      name: 'sim-without-adapters',
      severity: 'error',
      comment:
        'The simulator runs cores and broker-node; sim/calibrate alone may use real nodes, and the bench that measures them.',
      from: { path: '^sim/', pathNot: '^sim/calibrate' },
      to: {
        path: `${adapters}|${wiring}|^test/|^bench/(?!document/)`,
        // Store, gossip and webhook logic that does its I/O through ports, so the simulator can use it.
        pathNot:
          '^src/storage/(paced-store|lingering-store|write-buffer|session-keys|session-record-codec|sequenced-store|journal-writer|retained-checkpoint|integrity/.*|payloads/payload-rows|replication/(replicated-store|replication-frames|preload-store|guarded-replica-stores|local-store-replication)|store-journals|store-(epoch|timeline)-memory|store-.*-journal)\\.ts$|^coordination/embedded/(key-value-state|watch-hub)\\.ts$|^(gossip/gossipsub-adapter|src/mesh/silent-logger|src/webhooks/(webhooks|webhook-receiver))\\.ts$',
      },
    },
    {
      name: 'bench-without-sim',
      severity: 'error',
      comment: 'sim imports bench to calibrate its models, so bench must not import sim.',
      from: { path: '^bench/' },
      to: { path: '^sim/' },
    },
    ...vendors.map(({ names, only }) => ({
      name: `${names.split('|')[0].replace('@', '')}-in-its-place`,
      severity: 'error',
      comment: 'This library may be imported only by the files listed in `vendors`.',
      from: { path: '^(cli|src|gossip|coordination|routing|sim)/', pathNot: only },
      to: { path: vendor(names) },
    })),
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    enhancedResolveOptions: {
      extensions: ['.ts', '.js', '.d.ts'],
      conditionNames: ['import', 'types', 'default'],
      exportsFields: ['exports'],
    },
  },
}
