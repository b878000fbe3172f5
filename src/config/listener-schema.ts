import { z } from 'zod'
import { identifier, integer, section } from '../schemas/schema-values.ts'

export const port = integer(0, 65_535)
export const host = z.string().min(1)
export const path = z.string().min(1)
export const webSocketPath = z
  .string()
  .regex(/^(?:\/[^?#\s]*|\*)$/, 'expected a path like /mqtt, or * for any')
  .default('/mqtt')

/** The authentication sources, in their default order. */
export const credentialSources = [
  'certificate',
  'jwt',
  'directory',
  'postgres',
  'passwordFile',
  'http',
] as const
export type CredentialSourceName = (typeof credentialSources)[number]

export const proxies = z.array(
  z.union([z.ipv4(), z.ipv6(), z.cidrv4(), z.cidrv6()], 'expected an address or network like 10.0.0.0/8'),
)

export const tlsEngine = z
  .enum(['auto', 'native', 'node'])
  .default('auto')
  .describe(
    'TLS implementation, also of secure WebSocket: auto uses the native addon if it loads, native refuses to start without it, and node never uses it',
  )

export const chainFile = path
  .optional()
  .describe('PEM file of CA certificates that complete the chain, if certFile lacks its intermediate CAs')

/** The mTLS keys shared by `mqtt.tls` and `mqtt.listeners`. */
export const clientCertificateKeys = {
  clientCaFile: path
    .optional()
    .describe(
      'PEM file of the CAs that sign client certificates (mTLS), for TLS and secure WebSocket; if unset, no client certificate is requested',
    ),
  clientCrlFile: path.optional().describe('PEM file of certificate revocation lists (CRLs) for these CAs'),
  clientCertificate: z
    .enum(['required', 'optional'])
    .default('required')
    .describe('whether a client certificate is required, or clients may authenticate in another way'),
  clientUsername: z
    .enum(['cn', 'san', 'fingerprint'])
    .default('cn')
    .describe(
      'certificate field used as the user name: the common name, the first subject alternative name, or the SHA-256 fingerprint',
    ),
}

export const listenerSchema = z.strictObject({
  name: identifier.describe('listener name used in logs and error messages'),
  host: host.default('0.0.0.0').describe('bind address'),
  port: port.describe('port; 0 picks a free port'),
  ws: z
    .strictObject({
      path: webSocketPath.describe(
        'WebSocket path, or * for any; without a ws section the listener serves plain MQTT',
      ),
    })
    .optional(),
  tls: z
    .strictObject({
      certFile: path.describe(
        'PEM file of the server certificate and its chain; without a tls section the listener is unencrypted',
      ),
      keyFile: path.describe('PEM file of the server certificate’s private key'),
      chainFile,
      engine: tlsEngine,
      ...clientCertificateKeys,
    })
    .optional(),
  auth: section({
    anonymous: z.boolean().optional().describe('overrides auth.anonymous for this listener'),
    order: z
      .array(z.enum(credentialSources))
      .optional()
      .describe('overrides auth.order for this listener; [] checks no credentials'),
  }),
  connectionsMax: integer(1, 10_000_000)
    .optional()
    .describe('maximum concurrent connections on this listener, per worker; further ones are closed'),
  proxyProtocol: proxies.optional().describe('overrides mqtt.proxyProtocol for this listener'),
  trustedProxies: proxies.optional().describe('overrides mqtt.trustedProxies for this listener'),
})

export type ListenerConfig = z.output<typeof listenerSchema>
