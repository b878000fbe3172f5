import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

const root = join(import.meta.dirname, '../..')

function trackedFiles(...patterns: string[]): string[] {
  return execFileSync('git', ['ls-files', ...patterns], { cwd: root, encoding: 'utf8' })
    .trim()
    .split('\n')
}

describe('docs/design/PROTOCOL.md', () => {
  const rules = readFileSync(join(root, 'docs/design/PROTOCOL.md'), 'utf8')
  const numbers = new Set([
    ...[...rules.matchAll(/^## (\d+) /gm)].map(([, number]) => number),
    ...[...rules.matchAll(/\*\*(\d+\.\d+)/g)].map(([, number]) => number),
  ])

  it('contains every section and rule that the code or the documents cite directly after the word PROTOCOL', () => {
    const dangling = trackedFiles('*.ts', '*.js', '*.cjs', '*.md').flatMap(file =>
      [...readFileSync(join(root, file), 'utf8').matchAll(/\bPROTOCOL (\d+(?:\.\d+)?)/g)]
        .filter(([, number]) => !numbers.has(number))
        .map(([citation]) => `${file}: ${citation}`),
    )
    assert.deepEqual(dangling, [])
  })

  it('numbers each rule once, and in order', () => {
    const found = [...rules.matchAll(/\*\*(\d+)\.(\d+)/g)].map(([, section, rule]) => [+section!, +rule!])
    const sorted = found.toSorted(([a, b], [c, d]) => a! - c! || b! - d!)
    assert.deepEqual(found, sorted)
    assert.equal(new Set(found.map(String)).size, found.length)
  })
})

const read = (file: string): string => readFileSync(join(root, file), 'utf8')
const proseOf = (page: string): string => read(page).replaceAll(/```.*?```/gs, '')
const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replaceAll(/[^\w -]/g, '')
    .replaceAll(' ', '-')

/** Checks a path from the repository's root, with an optional anchor. */
function resolves(target: string): boolean {
  const [file = '', anchor] = target.split('#')
  if (!existsSync(join(root, file))) return false
  return (
    anchor === undefined ||
    [...proseOf(file).matchAll(/^#+ (.*)/gm)].some(([, heading]) => anchorOf(heading!) === anchor)
  )
}

const { files: packageFiles } = JSON.parse(read('package.json')) as { files: string[] }

function isPacked(target: string): boolean {
  const packed = [...packageFiles, 'README.md', 'LICENSE'] // npm always adds these two.
  return packed.some(entry => `${target.split('#')[0]!}/`.startsWith(`${entry}/`))
}

/** Returns the relative links of a page, as paths from the repository's root. */
function linksOf(page: string): string[] {
  return [...proseOf(page).matchAll(/\]\((?!\w+:)([^)\s]+)/g)].map(([, target = '']) =>
    target.startsWith('#') ? page + target : join(dirname(page), target),
  )
}

function assertAll(
  files: string[],
  targetsOf: (file: string) => string[],
  isValid: (target: string) => boolean,
): void {
  const found = files.flatMap(file => targetsOf(file).map(target => ({ file, target })))
  assert.ok(found.length > 0)
  assert.deepEqual(
    found.filter(({ target }) => !isValid(target)),
    [],
  )
}

describe('links to and from the documents', function () {
  this.timeout(60_000)

  it('point to existing files and sections', () => assertAll(trackedFiles('*.md'), linksOf, resolves))

  it('name existing source files', () => {
    const pathsOf = (page: string) => proseOf(page).match(/(?<=`)\w+\/[\w./-]+\.(?:ts|rs)(?=`)/g) ?? []
    assertAll(trackedFiles('*.md'), pathsOf, resolves)
  })

  it('stay inside the npm package, except for the links from ARCHITECTURE.md to the source code', () => {
    const pages = trackedFiles('*.md', ':!ARCHITECTURE.md').filter(isPacked)
    assertAll(pages, linksOf, isPacked)
  })

  it('lead from messages, comments and deployment files to current pages and sections', () => {
    const mentionsOf = (file: string) =>
      [...read(file).matchAll(/(?:"([^"\n]+)" in )?\b(docs\/[\w/-]+\.md(?:#[\w-]+)?)/g)].map(
        ([, title, page = '']) =>
          // A design decision has a bold title instead of a heading.
          title === undefined || read(page).includes(`**${title}`) ? page : `${page}#${anchorOf(title)}`,
      )
    assertAll(trackedFiles('*.ts', '*.js', '*.rs', 'deploy'), mentionsOf, resolves)
  })

  it('lead from the index to every page', () => {
    const listed = linksOf('docs/README.md')
    assert.deepEqual(
      trackedFiles('docs/*/*.md').filter(page => !listed.includes(page)),
      [],
    )
  })
})
