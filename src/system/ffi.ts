const getFfi = () => process.getBuiltinModule('node:ffi')

/** Returns the result of `load`; undefined if it throws, as it does if FFI or the C library is unavailable. */
export function loadWithFfi<Loaded>(load: (ffi: ReturnType<typeof getFfi>) => Loaded): Loaded | undefined {
  // eslint-disable-next-line @typescript-eslint/unbound-method -- it is only put back
  const { emitWarning } = process
  // The warning that FFI is experimental would be a line of plain text in a JSON log.
  process.emitWarning = () => undefined
  try {
    return load(getFfi())
  } catch {
    return undefined
  } finally {
    process.emitWarning = emitWarning
  }
}
