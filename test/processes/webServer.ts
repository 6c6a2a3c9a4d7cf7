/**
 * A web server that is one of three, each with a Titan server, for `webServers.test.ts`. One
 * of the three writes reports.
 */
import { once } from "node:events"
import { createServer } from "node:http"
import { serve } from "titan-raft/promise"

const [id = "", firstPort = ""] = process.argv.slice(2)
const portOf = (name: string): number => Number(firstPort) + Number(name.slice(1))
const peers = Object.fromEntries(["w0", "w1", "w2"].map((name) => [name, `http://127.0.0.1:${portOf(name)}`]))

const titan = await serve({ id, peers, directory: id })
const server = createServer((_, response) => void titan.nextId("visits").then((visit) => response.end(String(visit))))
server.listen(portOf(id) + 3, "127.0.0.1")

process.once("SIGTERM", async () => {
  await titan.close({ finishWithin: "1 minute" })
  server.close()
})

const report = async (): Promise<void> => {
  process.stdout.write("report begun\n")
  await once(titan.closing, "abort")
  await titan.put("report", id)
  process.stdout.write("report finished\n")
}
titan.elect("reports", report).catch((error: unknown) => void process.stdout.write(`${String(error)}\n`))
