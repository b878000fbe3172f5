import { Document } from 'yaml'
import { aclFileFault } from '../../../src/auth/acl-file.ts'
import { splitLines } from '../../../src/config/mosquitto/conf-files.ts'
import { convertConf, type Conversion } from '../../../src/config/mosquitto/convert.ts'
import type { NodeConfigInput } from '../../../src/config/schema.ts'

export function convertText(text: string | Uint8Array): Promise<Conversion> {
  return convertConf(splitLines('mosquitto.conf', Buffer.from(text)), aclFileFault)
}

/** Nests dotted keys into a configuration object. */
export function nested(values: ReadonlyMap<string, unknown>): NodeConfigInput {
  const document = new Document({})
  for (const [path, value] of values) document.setIn(path.split('.'), value)
  return document.toJS() as NodeConfigInput
}
