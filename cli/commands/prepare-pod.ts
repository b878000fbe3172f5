import { join } from 'node:path'
import { ETCD_CA_NAME, TLS_CA_NAME } from '../../src/managed-etcd/certificate-authority.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { configSources } from '../config-flags.ts'
import { CONFIG_OPTION, defineCommand, requiredText, TEXT } from '../define-command.ts'
import { ensureAdminToken, ensureEtcdCluster, writeCertificate } from '../kubernetes/pod-setup.ts'
import { Secret } from '../kubernetes/secret.ts'
import { certificateRequest } from '../setup/node-files.ts'

/**
 * Internal command: the init container of the Helm chart. Pods generate the secrets, because Helm would render new ones with every
 * `helm template`. A step is skipped if its secret is not named.
 */
export const preparePodCommand = defineCommand({
  command: 'prepare-pod',
  describe: false,
  builder: yargs =>
    yargs.options({
      config: CONFIG_OPTION,
      host: requiredText("the pod's DNS name, which begins with its node id"),
      'service-account': requiredText('the directory with the credentials for the Kubernetes API'),
      certificates: requiredText('the directory for the folders etcd and tls'),
      'admin-secret': { ...TEXT, describe: 'the secret for the admin token' },
      'etcd-secret': { ...TEXT, describe: 'the secret for the CA of the managed etcd' },
      'first-voter': { ...TEXT, describe: 'the node that creates the etcd cluster' },
      'tls-secret': { ...TEXT, describe: 'the secret for the CA that clients trust' },
      'tls-names': { ...TEXT, describe: 'further names and addresses for the certificate, with commas' },
    }),
  handler: async argv => {
    const clock = new SystemClock()
    const [nodeId = ''] = argv.host.split('.')
    const secretNamed = (name: string): Secret => new Secret(name, argv['service-account'])
    const issue = (folder: 'etcd' | 'tls', secret: Secret, name: string): Promise<void> => {
      const request = certificateRequest(folder, nodeId, argv.host, argv['tls-names']?.split(',') ?? [])
      return writeCertificate(join(argv.certificates, folder), request, { secret, name }, clock.wallNow())
    }

    if (argv['admin-secret'] !== undefined) await ensureAdminToken(secretNamed(argv['admin-secret']))
    if (argv['tls-secret'] !== undefined) await issue('tls', secretNamed(argv['tls-secret']), TLS_CA_NAME)
    if (argv['etcd-secret'] === undefined) return
    const etcdSecret = secretNamed(argv['etcd-secret'])
    await issue('etcd', etcdSecret, ETCD_CA_NAME)
    if (nodeId === argv['first-voter'])
      await ensureEtcdCluster(etcdSecret, configSources(argv.config, {}), clock)
  },
})
