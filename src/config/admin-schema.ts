import { z } from 'zod'
import { hasNoPassword } from './auth-schema.ts'
import { host, path, port } from './listener-schema.ts'
import { entryAndValue, secretText, section } from '../schemas/schema-values.ts'

const ADMIN_TOKEN_LENGTH_MIN = 16
/** Tokens cannot contain commas, which separate list items in flags and variables. */
const adminTokens = (variable: string) =>
  z
    .array(
      secretText(variable, entryAndValue).regex(
        new RegExp(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}=[\\x21-\\x2b\\x2d-\\x7e]{${ADMIN_TOKEN_LENGTH_MIN},}$`),
        `expected <name>=<token>, the token with at least ${ADMIN_TOKEN_LENGTH_MIN} characters of printable ASCII without spaces and commas`,
      ),
    )
    .default([])

const claimList = z.array(z.string().regex(/^[^=]+=./, 'expected <claim>=<value>')).default([])

export const adminSchema = section({
  enabled: z
    .boolean()
    .default(true)
    .describe('open the admin port; without it, the node is still administered through other members'),
  host: host
    .default('127.0.0.1')
    .describe('bind address of the admin API; any address other than loopback requires a token'),
  port: port.default(8080).describe('port of the admin API; 0 picks a free port'),
  tls: section({
    certFile: path
      .optional()
      .describe('PEM file of the certificate and chain; if set, the admin port serves only HTTPS'),
    keyFile: path.optional().describe('PEM file of the unencrypted private key'),
  }),
  token: secretText('GRAPEVINE_ADMIN__TOKEN')
    .min(ADMIN_TOKEN_LENGTH_MIN, `expected at least ${ADMIN_TOKEN_LENGTH_MIN} characters`)
    .regex(/^[\x21-\x7e]*$/, 'expected printable ASCII without spaces')
    .optional()
    .meta({
      description:
        'bearer token required for all routes except /health and the status of /ready; without it and admin.operators, a node with access control generates one in its data directory',
      secret: true,
    }),
  operators: adminTokens('GRAPEVINE_ADMIN__OPERATORS').meta({
    description: 'additional tokens with full access, as <name>=<token>; the audit log records the name',
    secret: true,
  }),
  viewers: adminTokens('GRAPEVINE_ADMIN__VIEWERS').meta({
    description: 'read-only tokens, as <name>=<token>',
    secret: true,
  }),
  jwt: section({
    jwks: path
      .refine(hasNoPassword, 'a key set is public; give its URL without a password')
      .optional()
      .describe(
        "the identity provider's JSON Web Key Set, as a file or URL; turns on single sign-on with JWTs",
      ),
    claims: claimList.describe(
      'claims that every JWT must have, as <claim>=<value>; iss and aud are required',
    ),
    usernameClaim: z
      .string()
      .min(1)
      .default('email')
      .describe('claim with the name for the audit log; a JWT without it is named by sub'),
    operatorClaims: claimList.describe('a JWT with any of these claims, such as groups=ops, has full access'),
    viewerClaims: claimList.describe('a JWT with any of these claims has read-only access'),
  }),
})
