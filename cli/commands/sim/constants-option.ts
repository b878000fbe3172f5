import type { Constants } from '../../../sim/constants/constants.ts'
import { readBounded } from '../../../src/config/read-bounded.ts'
import { decodeText } from '../../../core/decode-text.ts'
import { errorMessage, GrapevineError, systemErrorCode } from '../../../core/errors.ts'
import { TEXT } from '../../define-command.ts'

/** Option of every simulator command whose results depend on operation costs. */
export const constantsOption = {
  constants: {
    ...TEXT,
    describe: 'file of operation costs written by sim calibrate --write (default: the built-in costs)',
  },
} as const

/** Loads the cost constants. Throws CONFIG_FILE_UNREADABLE, or CONFIG_INVALID listing every invalid field. */
export async function constantsOf(file: string | undefined): Promise<Constants> {
  if (file === undefined) return (await import('../../../sim/constants/constants.ts')).shippedConstants
  let text: string
  try {
    const bytes = await readBounded(file, 2 ** 20)
    if (bytes === undefined) throw new Error('it is larger than the limit of 1 MiB')
    text = decodeText(bytes)
  } catch (error) {
    const reason = systemErrorCode(error) === 'ENOENT' ? 'there is no such file' : errorMessage(error)
    throw new GrapevineError(
      'CONFIG_FILE_UNREADABLE',
      `cannot read the constants ${file}: ${reason}; create the file with: grapevine sim calibrate --write ${file}`,
      { cause: error },
    )
  }
  const { parseConstants } = await import('../../../sim/constants/parse-constants.ts')
  return parseConstants(text, file)
}
