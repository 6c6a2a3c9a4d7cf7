/** A program's main module, which is a mistake as `--program`. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Server } from "titan-raft"
import { LedgerLive } from "./exportedMachines.ts"

export { LedgerLive }

Effect.runFork(Layer.launch(Server.layerConfig({ machines: { ledger: LedgerLive } })))
