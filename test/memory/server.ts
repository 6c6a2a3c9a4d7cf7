/** A server from `dist` with the default limits. It takes the arguments of `LocalCluster`. */
import * as Effect from "effect/Effect"
import { parseArgs } from "node:util"
import * as Server from "titan-raft/Server"
import { patientTimeoutMs } from "../processes/LocalCluster.ts"
import * as machines from "./machines.ts"

const { values } = parseArgs({
  args: process.argv.slice(3),
  options: {
    id: { type: "string", default: "" },
    listen: { type: "string" },
    "data-dir": { type: "string", default: "" },
    peer: { type: "string", multiple: true, default: [] }
  }
})

// Stands in for a container.
process.constrainedMemory = () => 384 << 20

const leak: Array<unknown> = []
process.on("SIGUSR2", () => leak.push(Array.from({ length: 50 }, () => Array<number>(2500).fill(1))))

const server = Server.layer({
  id: values.id,
  directory: values["data-dir"],
  peers: Object.fromEntries(values.peer.map((peer) => peer.split("="))),
  machines: { ...machines },
  electionTimeoutMs: patientTimeoutMs,
  // A server that has missed a few entries then needs a snapshot.
  logTailEntries: 2
})

await Effect.runPromise(Effect.provide(Server.running, server))
