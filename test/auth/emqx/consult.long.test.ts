import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { TermError } from '../../../src/auth/emqx/erlang-terms.ts'
import { damagedFiles, parseTerms, termFiles, type Value } from './term-arbitraries.ts'

/** Prints the terms of the files 0, 1, … as one line of JSON each. Invalid files and other types of terms become null. */
const consultScript = (count: number): string => `
  Json = fun
    J(T) when is_integer(T) -> integer_to_list(T);
    J(T) when is_atom(T) -> ["{\\"atom\\":", J(atom_to_list(T)), "}"];
    J(T) when is_binary(T) -> ["{\\"binary\\":", J(binary_to_list(T)), "}"];
    J(T) when is_tuple(T) -> ["{\\"tuple\\":", J(tuple_to_list(T)), "}"];
    J(T) when length(T) >= 0 -> ["[", lists:join(",", lists:map(J, T)), "]"];
    J(_) -> "null"
  end,
  Consult = fun(N) -> case file:consult(integer_to_list(N)) of {ok, Terms} -> Json(Terms); _ -> "null" end end,
  [io:format("~s~n", [Consult(N)]) || N <- lists:seq(0, ${count - 1})],
  halt().`

describe("Erlang terms, compared with Erlang's file:consult", function () {
  this.timeout(200_000)
  let directory = ''

  before(async function () {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-consult-'))
    if (spawnSync('erl', ['-version']).error !== undefined) this.skip()
  })
  after(() => rm(directory, { recursive: true }))

  async function consult(sources: readonly string[]): Promise<unknown[]> {
    for (const [index, source] of sources.entries()) await writeFile(join(directory, String(index)), source)
    const output = execFileSync('erl', ['-noshell', '-eval', consultScript(sources.length)], {
      cwd: directory,
      encoding: 'utf8',
      maxBuffer: Infinity,
    })
    return output.split('\n', sources.length).map(line => JSON.parse(line) as unknown)
  }

  it('are equal for valid files', async () => {
    const sources = (await fc.sample(termFiles, { numRuns: 2000 })).map(({ source }) => source)
    const expected = await consult(sources)
    for (const [index, source] of sources.entries())
      assert.deepEqual(parseTerms(source), expected[index], source)
  })

  it('are equal for each damaged file that the parser accepts', async () => {
    const accepted = new Map<string, Value[]>()
    for (const source of await fc.sample(damagedFiles, { numRuns: 10_000 })) {
      try {
        accepted.set(source, parseTerms(source))
      } catch (error) {
        if (!(error instanceof TermError)) throw error
      }
    }
    assert.ok(accepted.size > 1000)
    const expected = await consult([...accepted.keys()])
    for (const [index, [source, terms]] of [...accepted].entries())
      assert.deepEqual(terms, expected[index], source)
  })
})
