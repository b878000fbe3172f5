import { mock } from 'node:test'
import { SharingPolicy } from '../../routing/retained/sharing/sharing-policy.ts'

/** Runs the task while every worker in this process has a reason to keep its own retained index. */
export async function withOwnIndexes<T>(task: () => Promise<T>): Promise<T> {
  const obstacle = mock.method(SharingPolicy.prototype, 'obstacle', () => 'the test prevents sharing')
  try {
    return await task()
  } finally {
    obstacle.mock.restore()
  }
}
