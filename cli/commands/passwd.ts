import { randomBytes } from 'node:crypto'
import { usernameFault } from '../../src/auth/password-file.ts'
import { hashPassword, NEW_HASH_ITERATIONS } from '../../src/auth/password-hash.ts'
import { saslPrepared } from '../../src/auth/scram/saslprep.ts'
import { formatVerifier, makeVerifier, SCRAM_ITERATIONS_MIN } from '../../src/auth/scram/scram-verifier.ts'
import { changeUser } from '../../src/auth/user-file.ts'
import { UsageError } from '../errors.ts'
import { readPassword } from '../read-password.ts'
import { defineCommand, requiredText, toggle } from '../define-command.ts'
import { print } from '../io.ts'

export const passwdCommand = defineCommand({
  command: 'passwd <file> <user>',
  describe: 'Add a user to a password file, change the password, or remove the user',
  builder: yargs =>
    yargs
      .positional(
        'file',
        requiredText('auth.passwordFile or, with --scram, auth.scram.file; created if missing'),
      )
      .positional('user', requiredText('user name'))
      .option('delete', toggle('remove the user'))
      .option('scram', toggle('write a verifier for the authentication method SCRAM-SHA-256'))
      .epilogue('The password is prompted for on a terminal, and otherwise read from standard input.'),
  handler: async ({ file, user, scram, delete: isDeletion }) => {
    if (isDeletion) {
      if (!(await changeUser(file, user, undefined))) throw new Error(`${file} has no user ${user}`)
      print(`removed ${user} from ${file}`)
      return
    }
    // A verifier is parsed from the end of its line, so a SCRAM user name may contain a colon.
    const fault = scram ? (usernameFault(user.replaceAll(':', '-')) ?? scramFault(user)) : usernameFault(user)
    if (fault !== undefined) throw new UsageError(fault, 'grapevine passwd')
    const password = await readPassword(user)
    const line = scram
      ? scramLine(user, password)
      : `${user}:${await hashPassword(password, NEW_HASH_ITERATIONS)}`
    const wasThere = await changeUser(file, user, line)
    print(wasThere ? `changed the password of ${user} in ${file}` : `added ${user} to ${file}`)
  },
})

function scramFault(user: string): string | undefined {
  return saslPrepared(user) === undefined ? 'the user name has characters that SCRAM prohibits' : undefined
}

function scramLine(user: string, password: string): string {
  return `${user}:${formatVerifier(makeVerifier(password, SCRAM_ITERATIONS_MIN, randomBytes(16)))}`
}
