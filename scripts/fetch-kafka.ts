/**
 * Downloads the Kafka server and its dependencies with Maven, for the long tests and the benchmarks.
 *
 * `node_modules/.bin/node scripts/fetch-kafka.ts` prints the folder with the JAR files, which is kept in the user's cache.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { cached, isCached } from './tool-cache.ts'

const VERSION = '4.4.0'

const POM = `<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>grapevine</groupId>
  <artifactId>kafka-for-tests</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>${VERSION}</version>
    </dependency>
  </dependencies>
</project>
`

/**
 * Returns the folder with the JAR files. Returns undefined if Java is missing, or if the files are not cached and Maven is missing. Throws
 * if the download fails.
 */
export function fetchKafka(): string | undefined {
  const name = `kafka-${VERSION}`
  if (spawnSync('java', ['-version']).status !== 0) return undefined
  if (!isCached(name) && spawnSync('mvn', ['--version']).status !== 0) return undefined
  return cached(name, folder => {
    writeFileSync(join(folder, 'pom.xml'), POM)
    const goal = 'org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies'
    execFileSync('mvn', ['--quiet', '--batch-mode', goal, '-DoutputDirectory=.'], {
      cwd: folder,
      stdio: ['ignore', 2, 2],
    })
  })
}

if (process.argv[1] === import.meta.filename) {
  const folder = fetchKafka()
  if (folder === undefined) {
    console.error('fetch-kafka: this needs `java` (17 or later) and `mvn` on PATH')
    process.exitCode = 1
  } else console.log(folder)
}
