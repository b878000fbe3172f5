import tseslint from 'typescript-eslint'

/** Globals that are forbidden outside `ownersOfAmbient`. Other code gets time from the Clock port, and process settings as options. */
const ambient = [
  { name: 'setTimeout', message: 'Use Clock.schedule.' },
  { name: 'setInterval', message: 'Use Clock.repeat.' },
  { name: 'setImmediate', message: 'Use Clock.defer.' },
  { name: 'performance', message: 'Use Clock.now.' },
  { name: 'process', message: 'The process belongs to the CLI; take what you need as an option.' },
]
const ambientMembers = [
  { object: 'Date', property: 'now', message: 'Use Clock.wallNow.' },
  { object: 'Math', property: 'random', message: 'Use Random.' },
  { object: 'globalThis', property: 'setTimeout', message: 'Use Clock.schedule.' },
  { object: 'globalThis', property: 'setInterval', message: 'Use Clock.repeat.' },
  { object: 'globalThis', property: 'setImmediate', message: 'Use Clock.defer.' },
  { object: 'globalThis', property: 'performance', message: 'Use Clock.now.' },
  { object: 'globalThis', property: 'process', message: 'The process belongs to the CLI.' },
]
const literalSpread = {
  selector: 'ObjectExpression > SpreadElement > ObjectExpression, SpreadElement > ArrayExpression',
  message: 'List the items directly, and let the formatter wrap them.',
}
const ownersOfAmbient = [
  'cli/**',
  'src/{system,config,observability,admin,mesh,storage,listeners,workers}/**',
  'coordination/etcd/**',
  'bench/**',
  'sim/world/ambient.ts',
  'sim/calibrate/**',
  'test/**',
  'scripts/**',
  'bin/**',
]

export default tseslint.config(
  { ignores: ['dist/', 'node_modules/', '.grapevine/', 'coverage/'] },
  {
    files: ['**/*.ts', 'src/admin/dashboard/*.js'],
    extends: [tseslint.configs.strictTypeChecked],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: {
      eqeqeq: 'error',
      'no-var': 'error',
      'prefer-const': 'error',
      'no-restricted-syntax': ['error', literalSpread],
      'no-restricted-globals': ['error', ...ambient],
      'no-restricted-properties': ['error', ...ambientMembers],
      '@typescript-eslint/consistent-type-imports': 'error',
      '@typescript-eslint/no-floating-promises': 'error',
      '@typescript-eslint/restrict-template-expressions': [
        'error',
        { allowNumber: true, allowBoolean: true },
      ],
      // Allows shorthand listeners such as `onClose: () => socket.destroy()`.
      '@typescript-eslint/no-confusing-void-expression': 'off',
      // An empty `error` listener keeps Node.js from throwing the error.
      '@typescript-eslint/no-empty-function': 'off',
      // Implementations of asynchronous ports may have nothing to await.
      '@typescript-eslint/require-await': 'off',
      // `!` is used on array elements that are known to exist, and in tests.
      '@typescript-eslint/no-non-null-assertion': 'off',
      // Allows `void` as a type argument of a call, as in `Promise.withResolvers<void>()`.
      '@typescript-eslint/no-invalid-void-type': 'off',
      // The compiler wrongly narrows fields and getters that intervening calls change.
      '@typescript-eslint/no-unnecessary-condition': 'off',
      '@typescript-eslint/no-unused-vars': ['error', { argsIgnorePattern: '^_', varsIgnorePattern: '^_' }],
    },
  },
  {
    files: ['**/*.{ts,js}'],
    ignores: ['test/**'],
    rules: { 'max-lines': ['error', 500] },
  },
  {
    files: ownersOfAmbient,
    rules: { 'no-restricted-globals': 'off', 'no-restricted-properties': 'off' },
  },
  {
    files: ['cli/**'],
    ignores: ['cli/{io,main}.ts', 'cli/commands/{bench*,promoted-replica}.ts'],
    rules: {
      'no-restricted-globals': ['error', { name: 'console', message: 'Use print or say.' }],
      'no-restricted-properties': [
        'error',
        ...['stdin', 'stdout', 'stderr', 'exitCode'].map(property => ({
          object: 'process',
          property,
          message: 'Use cli/io.ts.',
        })),
      ],
    },
  },
  {
    files: ['{cli,src,core,coordination,gossip,routing}/**/*.ts'],
    ignores: ['src/mqtt/publish-ingress.ts'],
    rules: {
      'no-restricted-syntax': [
        'error',
        literalSpread,
        ...['object.name', 'object.property.name'].map(receiver => ({
          selector: `MemberExpression[${receiver}=/^(router|retained)$/][property.name=/^(publish|repeat)$/]`,
          message: 'Publish through PublishIngress, which applies the checks of every source.',
        })),
      ],
    },
  },
  {
    files: ['{cli,src,coordination}/**/*.ts'],
    rules: {
      '@typescript-eslint/no-restricted-imports': [
        'error',
        {
          name: 'node:http',
          allowTypeImports: true,
          message: 'An import also loads the WebSocket client, 13 MB. Use process.getBuiltinModule.',
        },
      ],
    },
  },
  {
    // Tests convert arbitrary values to strings and pass methods as values.
    files: ['test/**'],
    rules: {
      '@typescript-eslint/no-base-to-string': 'off',
      '@typescript-eslint/unbound-method': 'off',
    },
  },
)
