/** The instructions that `init` and `join` print. They contain no secret. */
import { existsSync } from 'node:fs'
import { basename, join } from 'node:path'
import { votersOf } from '../../src/config/etcd-voters.ts'
import { ADMIN_FILE, CONFIG_FILE, shellWord } from './node-files.ts'
import { hostAndPort, VOTERS_KEY, type NodePlan, type SetupOptions } from './node-plan.ts'

export function afterInit(plan: NodePlan, { tokenFile, flags }: SetupOptions): string {
  const { node, coordination } = plan.config
  const paths = Object.entries(flags)
    .filter(([key]) => key !== 'node.id' && key !== 'node.cluster')
    .map(([key, value]) => ` --${key} ${shellWord(String(value))}`)
    .join('')
  const joins = votersOf(coordination.etcd)
    .filter(({ nodeId }) => nodeId !== node.id)
    .map(
      ({ nodeId, host }) =>
        `  grapevine join ${shellWord(plan.dir)} --node.id ${nodeId} --token-file ${shellWord(basename(tokenFile))}${paths}  # on ${host}`,
    )
  return `Created node ${node.id} in ${plan.dir}, and the cluster token ${tokenFile}.

Copy the token to the other machines, and set them up:
${joins.join('\n')}
Start every node:
${startAndUse(plan)}

The token gives full access, and you need it to add or replace a machine, and for "grapevine join --renew" every two years.
Store it safely, and delete it from the nodes.`
}

export function afterJoin(plan: NodePlan, options: SetupOptions): string {
  const changedVoters = `
If this list of voters is new, run "grapevine etcd remove NODE" for each id that is no longer in it.
Once this node has joined, set ${VOTERS_KEY} on the other nodes, and restart them one at a time.`
  return `Created node ${plan.config.node.id} in ${plan.dir}.

${settingsOrigin(plan, options)}

Start it:
${startAndUse(plan)}

The node does not need the token; delete it from this machine.${options.voters === undefined ? '' : changedVoters}`
}

function settingsOrigin({ copied }: NodePlan, { settingsFrom, flags, voters }: SetupOptions): string {
  if (copied === undefined)
    return `It has the initial settings and admin token of the cluster. If those have changed on the other nodes, delete its files,
and repeat this command with --settings-from and a copy of a running node's ${CONFIG_FILE}. A node refuses an admin token that was replaced.`
  const isOverridden = (key: string): boolean => key in flags || (key === VOTERS_KEY && voters !== undefined)
  const taken = Object.keys(copied.values).filter(key => !isOverridden(key))
  const skipped = copied.skipped.filter(key => !isOverridden(key))
  const missing = copied.paths.filter(path => !existsSync(path))
  const lines = [`Settings taken from ${String(settingsFrom)}: ${taken.join(', ')}.`]
  if (skipped.length > 0) lines.push(`Not taken, because they depend on the machine: ${skipped.join(', ')}.`)
  if (missing.length > 0) lines.push(`Copy these from the other node before you start: ${missing.join(', ')}`)
  return lines.join('\n')
}

function startAndUse(plan: NodePlan): string {
  const path = (name: string): string => shellWord(join(plan.dir, name))
  const { port } = plan.config.mqtt.tls
  const urls = [plan.host, ...plan.tlsNames].map(host => `mqtts://${hostAndPort(host, port ?? 0)}`)
  const connect = `Clients connect to ${urls.join(' or ')} with the CA ${path('tls/ca.pem')}.\n`
  return `  grapevine start --config ${path(CONFIG_FILE)}
Load the admin credentials, and wait for the cluster:
  . ${path(ADMIN_FILE)}
  grapevine status --wait healthy --nodes ${plan.config.coordination.etcd.managed.voters.length}
${port === undefined ? '' : connect}Give clients access with "grapevine roles set" and "grapevine users add".`
}
