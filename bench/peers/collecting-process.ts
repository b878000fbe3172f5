// Preloaded into a Node broker (`node --expose-gc --import`). SIGUSR2 forces a garbage collection, so that memory
// measurements exclude uncollected garbage.

const collect = globalThis.gc
if (collect === undefined) throw new Error('collecting-process needs --expose-gc')
process.on('SIGUSR2', () => {
  collect()
})
