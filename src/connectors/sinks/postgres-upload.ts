/**
 * Runs a statement whose parameters may take long to upload.
 *
 * The server's `statement_timeout` starts at Parse, and would include the upload of Bind. A Sync between the two stops it, and it starts
 * again when Bind is complete. All messages are still written at once, so this costs no round trip.
 */
import pg from 'pg'

/** Replaces the client's timeout, which would run from the start of the upload. The sender has one that runs from the last progress. */
const NO_TIMEOUT = { query_timeout: 2 ** 31 - 1 }

/** Resolves to the number of affected rows. */
export function queryWithUpload(client: pg.Client, text: string, values: unknown[]): Promise<number> {
  return new Promise((resolve, reject) => {
    let parseError: Error | undefined
    let isWritten = false
    const execution = new pg.Query(text, values, (error, result) =>
      error ? reject(parseError ?? error) : resolve(result.rowCount ?? 0),
    )
    const writeExecution = execution.submit.bind(execution)
    // The client expects one Sync per query, so each half is a query of its own. The first one writes both.
    Object.assign(execution, NO_TIMEOUT, { hasBeenParsed: () => true, submit: () => undefined })
    const parsing = {
      ...NO_TIMEOUT,
      /** Set by the client, and ends its timer. */
      callback: (): void => undefined,
      submit(connection: pg.Connection): void {
        isWritten = true
        client.query(execution)
        connection.stream.cork()
        connection.parse({ name: '', text, types: [] }, true)
        connection.sync()
        writeExecution(connection)
        connection.stream.uncork()
      },
      handleReadyForQuery: () => parsing.callback(),
      handleError(error: Error): void {
        parsing.callback()
        if (isWritten) parseError = error
        else reject(error)
      },
    }
    client.query(parsing)
  })
}
