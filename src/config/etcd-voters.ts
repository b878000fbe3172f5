/** The voters of a managed etcd: the syntax of `coordination.etcd.managed`, and the URLs that follow from it. */
import { isIP } from 'node:net'
import { z } from 'zod'
import { isNodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import { integer, section } from '../schemas/schema-values.ts'

export interface Voter {
  readonly nodeId: string
  /** A host name or an IP address, without brackets. */
  readonly host: string
  readonly clientPort: number
  readonly peerPort: number
  readonly clientUrl: string
  readonly peerUrl: string
}

const VOTER = /^([^=]+)=(?:\[([\da-f:]+)\]|([\w.-]+))(?::(\d{1,5}))?$/i

export const managedEtcdSchema = section({
  voters: z
    .array(
      z
        .string()
        .refine(
          text => parseVoter(text) !== undefined,
          'expected NODE=HOST or NODE=HOST:PORT, like node-1=10.0.0.1',
        ),
    )
    .default([])
    .describe(
      'NODE=HOST for each of the 3 or 5 nodes that run an etcd member; the same on all nodes. Enables managed etcd and replaces endpoints. NODE=HOST:PORT sets the client port of one voter, whose peer port is then the next',
    ),
  clientPort: integer(1, 65_535).default(2379).describe('port on which the voters serve the nodes'),
  peerPort: integer(1, 65_535).default(2380).describe('port on which the voters reach each other'),
  program: z.string().min(1).default('etcd').describe('the etcd executable: a path, or a name on PATH'),
  dataDir: z
    .string()
    .min(1)
    .optional()
    .describe(
      'directory for the data of this node’s etcd member, preferably on a separate SSD; if unset, etcd in node.dataDir',
    ),
})

interface EtcdSection {
  readonly endpoints: readonly string[]
  readonly caFile?: string | undefined
  readonly managed: z.output<typeof managedEtcdSchema>
}

/** Returns the voters, or an empty list if etcd is not managed. */
export function votersOf({ managed, caFile }: EtcdSection): Voter[] {
  return managed.voters
    .flatMap(text => parseVoter(text) ?? [])
    .map(({ nodeId, host, port }) => {
      const origin = `${caFile === undefined ? 'http' : 'https'}://${isIP(host) === 6 ? `[${host}]` : host}`
      const clientPort = port ?? managed.clientPort
      const peerPort = port === undefined ? managed.peerPort : port + 1
      const urls = { clientUrl: `${origin}:${clientPort}`, peerUrl: `${origin}:${peerPort}` }
      return { nodeId, host, clientPort, peerPort, ...urls }
    })
}

/** Returns the quota of a managed etcd, given `coordination.etcd.quotaBytes`. */
export function managedQuotaBytes(configured: number | undefined): number {
  return configured === undefined || configured === 0 ? limits.managedEtcdQuotaBytes : configured
}

/** Replaces `endpoints` with the voters' client URLs if etcd is managed. */
export function withVoterEndpoints<Section extends EtcdSection>(etcd: Section): Section {
  const endpoints = votersOf(etcd).map(({ clientUrl }) => clientUrl)
  return endpoints.length === 0 ? etcd : { ...etcd, endpoints }
}

export function parseVoter(
  text: string,
): { nodeId: string; host: string; port: number | undefined } | undefined {
  const [, nodeId = '', bracketed, name = '', digits] = VOTER.exec(text) ?? []
  const host = bracketed ?? name
  const port = digits === undefined ? undefined : Number(digits)
  const isMalformedIp = isIP(host) === 0 && (bracketed !== undefined || /^[\d.]*$/.test(host))
  const isWildcard = /^[0.:]+$/.test(host)
  const isPortValid = port === undefined || (port > 0 && port < 65_535)
  return isNodeId(nodeId) && !isMalformedIp && !isWildcard && isPortValid ? { nodeId, host, port } : undefined
}
