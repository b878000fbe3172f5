import type { dlopen } from 'node:ffi'

type Ffi = { readonly dlopen: typeof dlopen }

/** Returns the result of `load`; undefined if it throws, as it does if FFI or the C library is unavailable. */
export function loadWithFfi<Loaded>(load: (ffi: Ffi) => Loaded): Loaded | undefined {
  // eslint-disable-next-line @typescript-eslint/unbound-method -- it is only put back
  const { emitWarning } = process
  // The warning that FFI is experimental would be a line of plain text in a JSON log.
  process.emitWarning = () => undefined
  try {
    return load(process.getBuiltinModule('node:ffi'))
  } catch {
    return undefined
  } finally {
    process.emitWarning = emitWarning
  }
}
