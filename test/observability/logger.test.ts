import assert from 'node:assert/strict'
import fs from 'node:fs'
import { mock } from 'node:test'
import { createLogger, type LoggerOptions } from '../../src/observability/logger.ts'

describe('createLogger', () => {
  it('evaluates lazy fields only if the line is written', () => {
    for (const [level, asked] of [
      ['info', 0],
      ['debug', 1],
    ] as const) {
      const lines: string[] = []
      let asks = 0
      const logger = createLogger({ level, format: 'json', destination: { write: line => lines.push(line) } })
      logger.debug('client connected', () => ({ event: 'client.connected', remote: `r${++asks}` }))
      assert.equal(asks, asked)
      assert.equal(lines.length, asked)
      assert.ok(lines.every(line => line.includes('"remote":"r1"')))
    }
  })

  const collect = (options: Omit<LoggerOptions, 'destination'>) => {
    const lines: string[] = []
    const logger = createLogger({ ...options, destination: { write: line => lines.push(line) } })
    return { logger, lines }
  }

  it('writes the audit log at every level', () => {
    for (const level of ['warn', 'error'] as const) {
      const { logger, lines } = collect({ level, format: 'json' })
      logger.info('link up', { event: 'link.up' })
      logger.child({}).info('admin order', { event: 'admin.audit' })
      assert.equal(lines.length, 1)
      assert.match(lines[0] ?? '', /admin\.audit/)
    }
  })

  it('writes one JSON object per line, merging logger, child and call fields', () => {
    const { logger, lines } = collect({ level: 'info', format: 'json' })
    logger
      .child({ node: 'node-0' })
      .child({ peer: 'node-1' })
      .warn('link down', { event: 'link.down', attempts: 3 })
    assert.equal(lines.length, 1)
    const { time, ...rest } = JSON.parse(lines[0] ?? '') as Record<string, unknown>
    assert.deepEqual(rest, {
      level: 'warn',
      node: 'node-0',
      peer: 'node-1',
      event: 'link.down',
      attempts: 3,
      msg: 'link down',
    })
    assert.ok(!Number.isNaN(Date.parse(String(time))))
  })

  it('drops lines while the disk under stderr is full, then completes the interrupted line and resumes', () => {
    const logger = createLogger({ level: 'info', format: 'json' })
    let written = ''
    let freeBytes = 10
    const writeSync = mock.method(fs, 'writeSync', (_fd: number, data: unknown): number => {
      if (freeBytes === 0) throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
      const part = String(data).slice(0, freeBytes)
      written += part
      freeBytes -= part.length
      return part.length
    })
    try {
      logger.info('interrupted', { event: 'test.a' })
      logger.info('dropped', { event: 'test.b' })
      freeBytes = 1000
      logger.info('resumed', { event: 'test.c' })
    } finally {
      writeSync.mock.restore()
    }
    const lines = written.trimEnd().split('\n')
    assert.deepEqual(
      lines.map(line => (JSON.parse(line) as { msg: string }).msg),
      ['interrupted', 'resumed'],
    )
  })

  for (const format of ['json', 'pretty'] as const)
    it(`escapes terminal controls and bidirectional overrides in the ${format} format`, () => {
      const { logger, lines } = collect({ level: 'info', format })
      const text = 'é\u001b[2J\n\u007f\u009b\u202e\u2066\u2028😀'
      logger.child({ node: text }).info(text, { event: 'test.a', topic: text })
      const [line = ''] = lines
      assert.match(line, /^[ -~é😀]+\n$/u)
      assert.equal(line.split('\\u009b\\u202e').length, 4)
      if (format === 'json') assert.partialDeepStrictEqual(JSON.parse(line), { msg: text, topic: text })
    })

  it('omits lines below its level', () => {
    const { logger, lines } = collect({ level: 'warn', format: 'json' })
    logger.debug('a', { event: 'test.a' })
    logger.info('b', { event: 'test.b' })
    logger.warn('c', { event: 'test.c' })
    logger.error('d', { event: 'test.d' })
    assert.deepEqual(
      lines.map(line => (JSON.parse(line) as { msg: string }).msg),
      ['c', 'd'],
    )
  })

  it('writes a human-readable line synchronously in the pretty format', () => {
    const { logger, lines } = collect({ level: 'info', format: 'pretty' })
    logger.child({ node: 'node-0' }).info('link up', { event: 'link.up', peer: 'node-1' })
    assert.match(
      lines.join(''),
      /^\[\d\d:\d\d:\d\d\.\d{3}\] INFO: node-0 {2}link up \{"event":"link.up","peer":"node-1"\}\n$/,
    )
  })
})
