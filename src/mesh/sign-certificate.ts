/** Writes X.509 certificates for P-256 keys, which Node.js can only read. */
import { randomBytes, sign, type KeyObject } from 'node:crypto'

export const SEQUENCE = 0x30
export const BIT_STRING = 0x03
const SET = 0x31
const INTEGER = 0x02
const OBJECT_ID = 0x06
const UTF8_STRING = 0x0c
const UTC_TIME = 0x17
const GENERALIZED_TIME = 0x18
const EXTENSIONS = 0xa3

const VERSION_3 = der(0xa0, der(INTEGER, Buffer.of(2)))
const ECDSA_WITH_SHA256 = der(SEQUENCE, objectId('2a8648ce3d040302'))
const COMMON_NAME = objectId('550403')

interface CertificateContent {
  /** `subject` and `issuer` are common names. */
  readonly subject: string
  readonly issuer: string
  readonly publicKey: KeyObject
  readonly validity: readonly [from: Date, to: Date]
  /** In DER. */
  readonly extensions?: readonly Buffer[]
}

/** Returns the certificate in PEM. */
export function signCertificate(
  { subject, issuer, publicKey, validity, extensions }: CertificateContent,
  issuerKey: KeyObject,
): string {
  const serial = randomBytes(8)
  serial[0] = 1 // keeps the DER integer positive and minimally encoded
  const fields = [
    der(INTEGER, serial),
    ECDSA_WITH_SHA256,
    name(issuer),
    der(SEQUENCE, ...validity.map(time)),
    name(subject),
    publicKey.export({ type: 'spki', format: 'der' }),
  ]
  const content =
    extensions === undefined
      ? der(SEQUENCE, ...fields)
      : der(SEQUENCE, VERSION_3, ...fields, der(EXTENSIONS, der(SEQUENCE, ...extensions)))
  const signature = der(BIT_STRING, Buffer.of(0), sign('sha256', content, issuerKey))
  const base64 = der(SEQUENCE, content, ECDSA_WITH_SHA256, signature).toString('base64')
  return `-----BEGIN CERTIFICATE-----\n${base64.replace(/.{1,64}/g, '$&\n')}-----END CERTIFICATE-----\n`
}

export function der(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts)
  const { length } = content
  const size = length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff]
  return Buffer.concat([Buffer.of(tag, ...size), content])
}

export function objectId(hex: string): Buffer {
  return der(OBJECT_ID, Buffer.from(hex, 'hex'))
}

function name(commonName: string): Buffer {
  return der(SEQUENCE, der(SET, der(SEQUENCE, COMMON_NAME, der(UTF8_STRING, Buffer.from(commonName)))))
}

/** X.509 uses two-digit years before 2050. */
function time(date: Date): Buffer {
  const text = Buffer.from(date.toISOString().replace(/[-:T]|\.\d+/g, ''))
  return date.getUTCFullYear() < 2050 ? der(UTC_TIME, text.subarray(2)) : der(GENERALIZED_TIME, text)
}
