/** Reads the state of a node from its disk, and restores its machine from the latest snapshot. */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import type { Configuration } from "../../../domain/Configuration.ts"
import { origin } from "../../../domain/Entry.ts"
import * as NodeState from "../../../domain/NodeState.ts"
import { Sessions } from "../../../domain/Session.ts"
import * as NodeMachine from "../../adapters/NodeMachine.ts"
import * as StartupCheck from "../../machine/compatibility/StartupCheck.ts"
import * as SessionContent from "../../snapshot-content/SessionContent.ts"
import type { StateMachine } from "../../StateMachine.ts"
import { type Storage, StorageError } from "../../Storage.ts"
import * as Applier from "../apply/Applier.ts"
import * as FeatureLevels from "../cluster/FeatureLevels.ts"
import * as NewServer from "../cluster/NewServer.ts"
import type { OwnVerdict } from "../comparisons/OwnVerdict.ts"
import type { NodeBase } from "../NodePart.ts"
import type { ApplyMonitor } from "../stalls/ApplyMonitor.ts"
import * as BinaryFormat from "./BinaryFormat.ts"
import * as CheckedReplay from "./CheckedReplay.ts"
import * as EditedHandlers from "./EditedHandlers.ts"
import * as HeldWrites from "./HeldWrites.ts"
import { newNumbering } from "./NewNumbering.ts"
import * as Replay from "./Replay.ts"
import * as SchemaPurity from "./SchemaPurity.ts"

interface Parts extends Pick<NodeBase, "applyMonitor" | "now" | "options" | "storage"> {
  readonly machine: StateMachine["Service"]
  readonly verdict: OwnVerdict
}

export interface Recovered {
  readonly state: NodeState.NodeState
  /** The machine with its restored state, wrapped in the checks of its schemas. */
  readonly machine: NodeMachine.NodeMachine
  readonly schemas: StartupCheck.Schemas
  readonly replayed: CheckedReplay.Replayed
  /** The first configuration in the storage. */
  readonly first: Configuration
  /**
   * Carries out the writes that recovery has held back, such as the record of this program's
   * schemas. Run it only after all checks of the start, so that a refused program leaves the disk
   * unchanged, and the previous program can still start.
   */
  readonly accept: Effect.Effect<void, StorageError>
}

/**
 * Keeps the `ApplyMonitor` from timing the writes of `machineNotes`, the record of the machine's
 * schemas, so that a slow disk doesn't count as a stalled state machine.
 */
const unwatched = (storage: Storage["Service"], applyMonitor: ApplyMonitor): Storage["Service"] => {
  const { machineNotes } = storage
  return machineNotes === undefined ? storage : {
    ...storage,
    machineNotes: { ...machineNotes, write: (notes) => applyMonitor.excluding(machineNotes.write(notes)) }
  }
}

export const recover = Effect.fnUntraced(function*(
  { machine: given, now, options, storage, verdict, applyMonitor }: Parts
): Effect.fn.Return<Recovered, StorageError> {
  const id = storage.identity.nodeId
  yield* BinaryFormat.check()
  yield* BinaryFormat.checkHashes(given)
  const stored = yield* storage.recover(options.configuration)
  const first = stored.configuration
  const restore = (stateMachine: StateMachine["Service"]): Effect.Effect<Applier.Restored, StorageError> =>
    stored.snapshot.last.index > 0
      ? Effect.filterOrElse(
        Applier.restoreLatest({ stateMachine, openSnapshot: storage.openSnapshot }),
        ({ needsReplay }) => needsReplay !== true,
        () => Replay.run(stateMachine, storage, stored.snapshot, options.acceptReplay)
      )
      : Effect.succeed({ last: origin, sessions: new Sessions(), isInitial: false })
  yield* FeatureLevels.check(given, stored.entries)
  yield* EditedHandlers.enforce(given)
  const aheadIndex = yield* StartupCheck.reopen(given, stored)
  const held = HeldWrites.make(unwatched(storage, applyMonitor))
  const { machine, recovered, restored, schemas } = yield* StartupCheck.open(
    given,
    NodeMachine.findFormat(given),
    held.storage,
    NewServer.corrected(storage, stored, options.configuration),
    restore
  )
  yield* EditedHandlers.checkLog(machine, recovered)
  yield* SchemaPurity.check(machine, recovered)
  const adapted = NodeMachine.adapt(machine)
  const expected = restored.isInitial ? undefined : yield* CheckedReplay.findExpected(storage, recovered)
  const replayed = yield* CheckedReplay.run(adapted, restored, recovered, expected)
  if (restored.isInitial) yield* held.release
  // An earlier version of `titan recover` wrote a snapshot without content, which stands for the
  // initial state. Replace that snapshot with a real one, because other servers need the state
  // itself.
  const snapshot = restored.isInitial
    ? yield* storage.saveSnapshot(
      recovered.snapshot,
      SessionContent.write(restored.sessions.capture(), yield* machine.snapshot)
    )
    : restored.snapshot ?? recovered.snapshot
  const random = yield* Random.nextIntBetween(0, 0xffff_ffff)
  const logTimeMs = restored.sessions.timeMs
  const numbering = storage.prepareSnapshot === undefined ? undefined : yield* newNumbering
  const made = NodeState.make({
    ...recovered,
    snapshot,
    ...(numbering === undefined ? {} : { numbering }),
    id,
    settings: options.settings,
    aheadIndex,
    logTimeMs,
    level: restored.level,
    random,
    // Read the clock only now: recovery takes time, and the election timeout begins here.
    nowMs: now()
  })
  const commitIndex = Math.max(made.commitIndex, replayed.restored.last.index)
  const state = yield* verdict.recall({ ...made, commitIndex }, machine.stateHashing)
  const started: Recovered = { state, machine: adapted, schemas, replayed, first, accept: held.release }
  if (recovered.damage === undefined || !NodeState.needsSnapshot(state)) return started
  if (NodeState.listPeers(state).length === 0) {
    const message =
      `${recovered.damage}. There is no other server to get it from: restore a backup, or recover a copy of the directory`
    return yield* new StorageError({ reason: "Corrupt", path: id, message })
  }
  yield* Effect.annotateLogs(Effect.logWarning("this server has lost its state and waits for a leader's snapshot"), {
    node: id,
    problem: `${recovered.damage}. This server keeps its vote and its log, and does not need to be replaced`
  })
  return started
})
