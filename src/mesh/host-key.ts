import { generateKeyPair, privateKeyFromProtobuf, privateKeyToProtobuf } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { GrapevineError } from '../../core/errors.ts'

/** Generates an Ed25519 host key in protobuf form. It determines the peer id, so keep it with the data directory. */
export async function generateHostKey(): Promise<Uint8Array> {
  return privateKeyToProtobuf(await generateKeyPair('Ed25519'))
}

/** Decodes a key from `generateHostKey`. Throws `GrapevineError` STORE_CORRUPT if the bytes are invalid. */
export function openHostKey(bytes: Uint8Array): PrivateKey {
  try {
    return privateKeyFromProtobuf(bytes)
  } catch (error) {
    throw new GrapevineError(
      'STORE_CORRUPT',
      'the stored libp2p host key is corrupt, so this node cannot authenticate to its peers; restore the data directory or start with an empty one',
      { cause: error },
    )
  }
}
