// Builds dist/ when npm installs this repository as a git dependency. An ordinary clone runs from source and needs no build.
// It runs as `postprepare`, because npm warns everyone who installs a package with a `prepare` script.
import { spawnSync } from 'child_process'

// npm sets this variable for the `npm install` that it runs in its temporary clone.
if (process.env._PACOTE_NO_PREPARE_ !== undefined) {
  const { status } = spawnSync('npm', ['run', '--silent', 'build'], { stdio: ['ignore', 2, 2] })
  process.exit(status === null ? 1 : status)
}
