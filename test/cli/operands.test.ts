import assert from 'node:assert/strict'
import { createServer } from 'node:http'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { runCli } from './run-cli.ts'

describe('operands after --', () => {
  /** Runs a command against an admin API that refuses everything, and returns the requests that it has made. */
  async function requestsOf(command: string, ...rest: string[]): Promise<string[]> {
    const requests: string[] = []
    await using server = createServer((request, response) => {
      void text(request).then(body => {
        requests.push(`${request.method} ${request.url} ${body}`)
        response.writeHead(400).end()
      })
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const admin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    await runCli([command, '--admin', admin, ...rest])
    return requests
  }

  for (const [command, ...operands] of [
    ['ban', 'lamp'],
    ['kick', 'lamp'],
    ['drain', 'node-7'],
    ['subscribers', 'a/b'],
    ['queues', 'delete', 'orders'],
    ['users', 'delete', 'ann'],
    ['publish', 'a/b', 'on'],
  ] as [string, ...string[]][])
    it(`count like those before it in \`${command}\``, async () => {
      const expected = await requestsOf(command, ...operands)
      assert.notDeepEqual(expected, [])
      assert.deepEqual(await requestsOf(command, ...operands.toSpliced(-1, 0, '--')), expected)
    })

  for (const id of ['-Xk3a', '--json', '--', 'help', 'true', '007'])
    it(`may be ${id}`, async () => {
      const [expected] = await requestsOf('ban', 'lamp')
      assert.deepEqual(await requestsOf('ban', '--json', '--', id), [expected?.replace('lamp', id)])
    })

  it('are refused if the command takes no more', async () => {
    const { code, stderr } = await runCli(['ban', 'lamp', '--', 'other'])
    assert.equal(code, 2)
    assert.match(stderr, /: other is unknown/)
  })

  it('are not the value of a preceding flag', async () => {
    const { code, stderr } = await runCli(['ban', '--admin', '--', 'lamp'])
    assert.equal(code, 2)
    assert.match(stderr, /--admin needs a value/)
  })
})
