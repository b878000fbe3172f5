/** The environment of a managed etcd. It lacks the node's secrets, proxy settings, and `ETCD_` variables, which could reconfigure etcd. */
export function etcdEnvironment(): NodeJS.ProcessEnv {
  return { PATH: process.env['PATH'], ...(process.arch !== 'x64' && { ETCD_UNSUPPORTED_ARCH: process.arch }) }
}
