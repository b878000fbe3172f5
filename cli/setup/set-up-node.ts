/** `grapevine init` and `grapevine join`. Both finish their checks before they write a file. */
import { existsSync, lstatSync, realpathSync } from 'node:fs'
import { access, constants, readFile, rm, stat } from 'node:fs/promises'
import { basename, dirname, join, resolve, sep } from 'node:path'
import type { Clock } from '../../core/ports/clock.ts'
import { tokenFingerprint } from '../../src/config/setting-fingerprints.ts'
import { checkProgram } from '../../src/managed-etcd/etcd-program.ts'
import { MemberDirectory } from '../../src/managed-etcd/member-directory.ts'
import { INITIAL_TOKEN, tokenHistoryFile } from '../../src/node/data-dir.ts'
import { setupFailed, say, UsageError } from '../errors.ts'
import { assertNoCluster, checkJoin, USE_JOIN } from './cluster-checks.ts'
import { checkClock, createToken, encodeToken, readToken, type ClusterToken } from './cluster-token.ts'
import { assertOwner, createFile, createPrivateDirectory, NodeDirectory } from './node-directory.ts'
import { configText, credentialFiles } from './node-files.ts'
import { planNode, type NodePlan, type SetupOptions } from './node-plan.ts'

/** Creates the token and the first node, which founds the etcd cluster when it starts. */
export async function initCluster(
  options: SetupOptions & { readonly voters: string },
  clock: Clock,
): Promise<NodePlan> {
  const { dir, tokenFile, flags, tlsNames = [] } = options
  const voters = options.voters.split(',').map(voter => voter.trim())
  if (!voters.some(voter => voter.startsWith(`${String(flags['node.id'])}=`)))
    throw new UsageError('--voters must list --node.id, as in --node.id a --voters a=HOST,b=HOST,c=HOST')
  const directory = new NodeDirectory(dir, 'init')
  await directory.assertUnused()
  const created = { ...createToken(String(flags['node.cluster']).trim(), voters, clock.wallNow()), tlsNames }
  const resumed = directory.isUnfinished ? await interruptedToken(options, created) : undefined
  if (resumed === undefined && existsSync(tokenFile) && !isEmptyFile(tokenFile))
    throw setupFailed(
      `${tokenFile} already exists; ${USE_JOIN}. For a new cluster, choose another --token-file`,
    )
  const token = resumed ?? created
  const plan = await checkedPlan(token, options)
  await access(dirname(tokenFile), constants.W_OK)
  await assertNoCluster(plan)
  await directory.create(configText(plan), credentialFiles(token, plan, clock.wallNow()), async () => {
    if (isEmptyFile(tokenFile)) await rm(tokenFile)
    if (resumed === undefined) await createFile(tokenFile, encodeToken(token))
    await prepareData(plan, 'init')
  })
  return plan
}

/** Creates a node that can only join an existing etcd cluster. */
export async function joinCluster(options: SetupOptions, clock: Clock): Promise<NodePlan> {
  const { dir, tokenFile } = options
  const directory = new NodeDirectory(dir, 'join')
  await directory.assertUnused()
  const token = await readToken(tokenFile)
  checkClock(token, clock.wallNow())
  const file = await stat(tokenFile)
  if (file.isFile() && (file.mode & 0o044) !== 0)
    say(`warning: other users can read ${tokenFile}; run chmod 600 on it`)
  const plan = await checkedPlan(token, options)
  if (!(await checkJoin(token, plan, clock)))
    say(
      'no etcd quorum responds yet, so the node will wait for one; if the voters have changed, correct their list in its configuration',
    )
  await directory.create(configText(plan), credentialFiles(token, plan, clock.wallNow()), async () => {
    await prepareData(plan, undefined)
    if (plan.copied !== undefined) return
    const fingerprint = await tokenFingerprint(token.cluster, token.adminToken)
    await tokenHistoryFile(plan.config.node.dataDir).write(`${fingerprint} ${INITIAL_TOKEN}`)
  })
  return plan
}

async function checkedPlan(token: ClusterToken, options: SetupOptions): Promise<NodePlan> {
  const plan = await planNode(token, options)
  const { node, coordination } = plan.config
  const { program, dataDir = node.dataDir } = coordination.etcd.managed
  for (const dir of [plan.dir, node.dataDir, dataDir]) {
    assertOwner(dir)
    if (isWithin(dir, options.tokenFile))
      throw setupFailed(`a node must not store the token; choose a --token-file outside ${dir}`)
  }
  if (isWithin(node.dataDir, plan.dir))
    throw setupFailed(`the data directory must not contain ${plan.dir}; choose another --node.dataDir`)
  if (plan.isVoter) await checkProgram(program, 'pass --coordination.etcd.managed.program')
  return plan
}

/** Returns the token that an interrupted `init` wrote for this directory and the same cluster, if any. */
async function interruptedToken(
  { dir, tokenFile }: SetupOptions,
  wanted: ClusterToken,
): Promise<ClusterToken | undefined> {
  const token = await readToken(tokenFile).catch(() => undefined)
  const ca = await readFile(join(dir, 'etcd/ca.pem'), 'utf8').catch(() => '')
  if (token?.authorities.etcd.cert !== ca) return undefined
  const inputsOf = ({ cluster, voters, tlsNames = [] }: ClusterToken): string =>
    JSON.stringify([cluster, voters, tlsNames])
  return inputsOf(token) === inputsOf(wanted) ? token : undefined
}

/** Without a `request`, withdraws any that an abandoned `init` left in the same data directory. */
async function prepareData({ config, isVoter }: NodePlan, request: 'init' | undefined): Promise<void> {
  await createPrivateDirectory(config.node.dataDir)
  if (!isVoter) return
  const member = new MemberDirectory(config)
  await createPrivateDirectory(dirname(member.dataPath))
  await member.open()
  await member.saveRequest(request)
}

/** An interruption or a full disk can leave the token file empty. */
function isEmptyFile(path: string): boolean {
  const file = lstatSync(path, { throwIfNoEntry: false })
  return file?.isFile() === true && file.size === 0
}

function isWithin(dir: string, path: string): boolean {
  return join(realPath(resolve(path)), sep).startsWith(join(realPath(dir), sep))
}

/** Resolves the symbolic links in the part of the path that exists. */
function realPath(path: string): string {
  try {
    return realpathSync.native(path)
  } catch {
    return join(realPath(dirname(path)), basename(path))
  }
}
