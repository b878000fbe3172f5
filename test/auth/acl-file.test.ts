import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { loadAclFile } from '../../src/auth/acl-file.ts'
import { ClientRules } from '../../src/auth/client-rules.ts'
import type { ClientRights } from '../../core/ports/access-policy.ts'

describe('ACL file', () => {
  let directory = ''
  let file = ''

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-acl-'))
    file = join(directory, 'acl')
  })
  after(() => rm(directory, { recursive: true }))

  async function rightsOf(
    lines: string | Uint8Array,
    username?: string,
    clientId = 'c1',
  ): Promise<ClientRights> {
    await writeFile(file, lines)
    const rights = new ClientRules([await loadAclFile(file)]).rightsOf({ clientId, username }, undefined)
    assert.ok(rights)
    return rights
  }

  it('separates read from write access, and lets a denial override an earlier grant', async () => {
    const rights = await rightsOf(
      'user a\ntopic read r/#\ntopic write w\ntopic both/+\ntopic deny both/not\n',
      'a',
    )
    const answers = ['r/x', 'w', 'both/x', 'both/not', 'else'].map(topic => [
      rights.mayRead(topic),
      rights.mayWrite(topic, 0, false),
    ])
    assert.deepEqual(answers, [
      [true, false],
      [false, true],
      [true, true],
      [false, false],
      [false, false],
    ])
  })

  it('accepts byte order marks, UTF-16, CRLF and extra whitespace', async () => {
    const lines = '# rules\r\nuser Jürgen \r\ntopic  read\ta b/é  \r\n'
    for (const contents of [`\ufeff${lines}`, Buffer.from(`\ufeff${lines}`, 'utf16le')])
      assert.equal((await rightsOf(contents, 'Jürgen')).mayRead('a b/é'), true)
  })

  it('is refused if it is encoded in Latin-1, with advice to save it as UTF-8', async () => {
    await assert.rejects(
      rightsOf(Buffer.from('user a\ntopic é\n', 'latin1')),
      /line 2 .* save the file as UTF-8/,
    )
  })

  it('grants no extra access for wildcards, slashes or placeholders in a user name, or in a client id', async () => {
    const patterns = 'pattern readwrite u/%u/#\npattern readwrite c/%c\n'
    const widened: readonly (readonly [string | undefined, string, string])[] = [
      ['+', 'c1', 'u/other/x'],
      ['#', 'c1', 'u/other/x'],
      ['other/x', 'c1', 'u/other/x/y'],
      ['a', '+', 'c/other'],
      ['a', '#', 'c/other'],
      ['a', 'other/x', 'c/other/x'],
      ['%c', 'other', 'u/other/x'],
      [undefined, 'c1', 'u//x'],
      [undefined, 'c1', 'u/undefined/x'],
    ]
    for (const [username, clientId, topic] of widened)
      assert.equal(
        (await rightsOf(patterns, username, clientId)).mayRead(topic),
        false,
        `${username} ${topic}`,
      )
    assert.equal((await rightsOf(patterns, '__proto__')).mayRead('u/__proto__/x'), true)
  })

  it('denies everything when it has no rules', async () => {
    const rights = await rightsOf('# nothing\n', 'a')
    assert.deepEqual(
      [rights.mayRead('a'), rights.mayWrite('a', 0, false), rights.mayReadSome('#')],
      [false, false, false],
    )
  })

  it('identifies filters that match no readable topic', async () => {
    const rights = await rightsOf('user a\ntopic read a/+/c\ntopic deny a/x/#\ntopic write w/#\n', 'a')
    const answers = ['#', 'a/#', '+/b/+', 'a/x/#', 'a/x/c', 'w/#', 'b/#', '$SYS/#'].map(filter =>
      rights.mayReadSome(filter),
    )
    assert.deepEqual(answers, [true, true, true, false, false, false, false, false])
  })

  it('is refused for an invalid line, with the line number and the reason', async () => {
    const broken = {
      user: /user name is missing/,
      'topics a': /expected a line that begins with/,
      'topic read': /topic is missing/,
      'topic raed a': /"raed" is none of/,
      'topic read a/#/b': /"a\/#\/b"/,
      'pattern write +a': /"\+a"/,
    }
    for (const [line, fault] of Object.entries(broken)) {
      await assert.rejects(rightsOf(`topic a\n${line}\n`), ({ message }: Error) => {
        assert.ok(message.startsWith(`${file} line 2: `), message)
        assert.match(message, fault)
        return true
      })
    }
  })
})
