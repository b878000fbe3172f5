/** The destination of an HTTP sink, as a program: `HOST PORT END`. It prints the count of distinct numbered messages as that rises. */
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'

const [host, port, end] = process.argv.slice(2)
const seen = new Uint8Array(Number(end))
let count = 0

createServer((request, response) => {
  void json(request).then(body => {
    for (const { payload } of (body as { messages: { payload: string }[] }).messages) {
      const number = parseInt(payload)
      count += 1 - seen[number]!
      seen[number] = 1
    }
    console.log(count)
    response.end()
  })
}).listen(Number(port), host)
