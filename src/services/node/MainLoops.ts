/** Recovers a node, and builds the main loops on which its parts (`NodeParts.ts`) depend. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { members } from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import * as NodeMachine from "../adapters/NodeMachine.ts"
import * as NodeStorage from "../adapters/NodeStorage.ts"
import * as NodeTransport from "../adapters/NodeTransport.ts"
import { SettingsError } from "../errors/RaftErrors.ts"
import * as Handoffs from "../scheduling/Handoffs.ts"
import { StateMachine } from "../StateMachine.ts"
import { Storage, type StorageError } from "../Storage.ts"
import { monotonicMs } from "../time/MonotonicClock.ts"
import { Transport } from "../Transport.ts"
import * as Applier from "./apply/Applier.ts"
import * as LevelExchange from "./cluster/LevelExchange.ts"
import { OwnVerdict } from "./comparisons/OwnVerdict.ts"
import * as ExpectedMachine from "./ExpectedMachine.ts"
import { release } from "./loops/Interpreter.ts"
import * as Persister from "./loops/Persister.ts"
import * as TurnLoop from "./loops/TurnLoop.ts"
import { type Heap, HeapSource } from "./memory/Heap.ts"
import type * as NodeOptions from "./NodeOptions.ts"
import type { NodeBase, NodePart } from "./NodePart.ts"
import { recover, type Recovered } from "./recovery/NodeRecovery.ts"
import { ApplyMonitor } from "./stalls/ApplyMonitor.ts"
import * as CommandTraces from "./waiting/CommandTraces.ts"
import { PendingRequests } from "./waiting/PendingRequests.ts"

export interface MainLoops extends NodeBase {
  readonly heap: Heap | undefined
  readonly verdict: OwnVerdict
  readonly turns: TurnLoop.TurnLoop
  readonly persister: Persister.Persister
}

/**
 * Reports that the storage and the transport have different ids. For the only member of a cluster
 * this is just a warning, because it sends no messages until another server joins.
 */
const differentIds = (
  id: NodeId,
  sendsAs: NodeId,
  { configuration }: NodeOptions.Checked
): Effect.Effect<void, SettingsError> => {
  const message = `the Storage has the nodeId "${id}", but the Transport has the id "${sendsAs}", `
    + "so other servers cannot reach this node; give both Layers the same id"
  const [first, second] = members(configuration)
  return first === id && second === undefined ? Effect.logWarning(message) : Effect.fail(new SettingsError({ message }))
}

export const make = Effect.fnUntraced(function*(
  options: NodeOptions.Checked
): Effect.fn.Return<
  [MainLoops, Recovered],
  StorageError | SettingsError,
  Storage | Transport | StateMachine | Scope.Scope
> {
  const clock = yield* Clock.Clock
  const now = (): number => monotonicMs(clock)
  const run = Effect.runForkWith(yield* Effect.context<never>())
  const storage = NodeStorage.adapt(yield* Storage)
  const { hasRoom, identity: { clusterId, nodeId: id }, openSnapshot } = storage
  const given = yield* Transport
  if (given.sendsAs !== undefined && given.sendsAs !== id) yield* differentIds(id, given.sendsAs, options)
  const heap = yield* (yield* HeapSource)(id)
  const unopened = yield* NodeMachine.adopt(yield* StateMachine)
  yield* ExpectedMachine.check(unopened)
  const applyMonitor = new ApplyMonitor(now, () => unopened.patienceMs?.() ?? 0)
  const verdict = new OwnVerdict(storage.verdictNotes)
  const local = { id, clusterId, options, clock, now, run, storage, hasRoom, heap, applyMonitor, verdict }
  const recovered = yield* recover({ ...local, machine: unopened })
  const { machine, replayed: { restored } } = recovered
  const transport = yield* LevelExchange.around(NodeTransport.adapt(given), now)

  // Only the turn loop changes the node's state. Other parts read the state, and send events to
  // that loop.
  const handoffs = yield* Handoffs.make
  const turns = TurnLoop.make(recovered.state, handoffs)
  const { isStopped, offer, state } = turns
  const requests = new PendingRequests({
    timeoutMs: options.requestTimeoutMs,
    waitingMax: options.waitingRequestsMax,
    waitingBytesMax: options.waitingBytesMax
  })
  const traces = yield* CommandTraces.make(id, options.requestTimeoutMs)
  const partList: Array<NodePart> = []
  const base = { ...local, machine, transport, turns, isStopped, offer, state, requests, traces, partList }
  const applier = Applier.make({ ...base, stateMachine: machine, handoffs, openSnapshot, restored })
  const persister = Persister.make(handoffs, storage, release({ ...base, applier }), turns.onDiskIdle, now)
  return [{ ...base, applier, persister }, recovered]
})
