/** A server of `keys.ts`. Each SIGUSR2 moves its monotonic clock on by the life of a key. */
import * as Effect from "effect/Effect"
import { parseArgs } from "node:util"
import * as Server from "titan-raft/Server"
import { keepMs, TicketsLive } from "./keys.ts"

const { values } = parseArgs({
  args: process.argv.slice(3),
  options: {
    id: { type: "string", default: "" },
    listen: { type: "string" },
    "data-dir": { type: "string", default: "" },
    peer: { type: "string", multiple: true, default: [] }
  }
})

const realNanos = process.hrtime.bigint
let skippedNanos = 0n
process.hrtime.bigint = () => realNanos() + skippedNanos
process.on("SIGUSR2", () => skippedNanos += BigInt(keepMs * 1e6))

const server = Server.layer({
  id: values.id,
  directory: values["data-dir"],
  peers: Object.fromEntries(values.peer.map((peer) => peer.split("="))),
  machines: { tickets: TicketsLive }
})

await Effect.runPromise(Effect.provide(Server.running, server))
