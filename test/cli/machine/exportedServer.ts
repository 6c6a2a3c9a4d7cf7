/** Serves `exportedMachines.ts`. Its arguments are the kind of server, and its options as JSON. */
import * as Effect from "effect/Effect"
import { Server } from "titan-raft"
import { serve } from "titan-raft/promise"
import { LedgerLive, SafeLive, visits } from "./exportedMachines.ts"

const [kind, json = ""] = process.argv.slice(2)
const options = JSON.parse(json)

if (kind === "plain") await serve({ ...options, machines: { visits } })
else if (kind === "secret") Effect.runFork(Server.run({ ...options, machines: { safe: SafeLive } }))
else if (kind === "alone") Effect.runFork(Server.run({ ...options, stateMachine: LedgerLive.layer }))
else Effect.runFork(Server.run({ ...options, machines: { ledger: LedgerLive } }))
