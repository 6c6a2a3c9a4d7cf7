/** Builds the parts that take, send and receive snapshots. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Status } from "../../status/NodeStatus.ts"
import { DiskKeeper } from "../disk/DiskKeeper.ts"
import type { NodeBase, NodePart } from "../NodePart.ts"
import * as Compactor from "./Compactor.ts"
import * as FailedCommands from "./FailedCommands.ts"
import { answers, questions } from "./PageQuestions.ts"
import * as SnapshotReceiver from "./SnapshotReceiver.ts"
import * as SnapshotRepair from "./SnapshotRepair.ts"
import * as SnapshotSender from "./SnapshotSender.ts"

export interface SnapshotWork extends Required<Pick<NodePart, "holdsCopy" | "loops" | "onFailed" | "topics">> {
  readonly compactor: Compactor.Compactor
  readonly disk: DiskKeeper
  readonly sender: SnapshotSender.SnapshotSender
  readonly receiver: SnapshotReceiver.SnapshotReceiver
  /**
   * Returns the fields of the node's status that concern snapshots. This is separate from
   * `NodePart.report`, through which other parts add their fields. That hook returns a
   * `Partial<Status>`, so with it the compiler would not notice a missing required field.
   */
  readonly status: () => Pick<
    Status,
    "disk" | "hasDiskReserve" | "isLogStuck" | "receiving" | "sending" | "sharedBytes"
  >
}

/**
 * The pause after a snapshot, in which the core can handle `TrimLog` and the storage can delete the
 * previous snapshot.
 */
const settleMs = 20

const trimLog = Effect.fnUntraced(function*(
  compactor: Compactor.Compactor,
  { offer, storage: { pages } }: Pick<NodeBase, "offer" | "storage">,
  tailBytesMax: number
) {
  // A failure needs no handling here, because the compactor reports it and pauses.
  const isTaken = yield* Effect.isSuccess(compactor.take)
  offer({ _tag: "TrimLog", tailBytesMax })
  if (pages !== undefined && pages.spareBytes() > 0) yield* pages.shrink
  if (!isTaken) return
  yield* Effect.sleep(settleMs)
  const done = Deferred.makeUnsafe<void>()
  compactor.offer({ _tag: "Notify", done })
  yield* Deferred.await(done)
})

export const make = Effect.fnUntraced(
  function*(base: NodeBase): Effect.fn.Return<SnapshotWork, never, Scope.Scope> {
    const { applier, hasRoom, machine, now, requests, state, storage } = base
    const use = machine.nodeHooks?.disk
    const { counts } = requests
    const { checkSnapshot, identity: { nodeId }, pages, space } = storage
    const disk: DiskKeeper = new DiskKeeper({
      id: nodeId,
      space: space ?? Effect.undefined,
      use,
      now,
      lastApplied: applier.lastApplied,
      latestBytes: () => state().snapshot.sizeBytes,
      pages,
      waitingBytes: () => requests.bytes,
      trimLog: (tailBytesMax) => trimLog(compactor, base, tailBytesMax)
    })
    const compactor: Compactor.Compactor = yield* Compactor.make({
      ...base,
      counts,
      onCapture: disk.onCapture,
      users: use?.users ?? []
    })
    const sender = yield* SnapshotSender.make({ ...base, counts, renew: Effect.ignore(compactor.renew) })
    const receiver = yield* SnapshotReceiver.make({ ...base, counts, makeRoomFor: disk.makeRoomFor })
    const failedCommands = FailedCommands.make(compactor, () => state().snapshot.last.index)
    const loops = [compactor.run, failedCommands.run, sender.run, receiver.run]
    if (space !== undefined) loops.push(disk.run)
    if (checkSnapshot !== undefined) loops.push(SnapshotRepair.run(nodeId, checkSnapshot, compactor))
    if (pages !== undefined) loops.push(...SnapshotRepair.loopsFor(nodeId, pages, compactor))
    const topics = { [questions.name]: receiver.onPageQuestion, [answers.name]: sender.onPageAnswer }
    const holdsCopy = (): boolean => state().isTakingSnapshot || applier.lastApplied() < state().snapshot.last.index
    const status: SnapshotWork["status"] = () => ({
      disk: hasRoom() && !disk.isFull ? "ok" : "full",
      ...(hasRoom() && disk.isFull && { hasDiskReserve: true }),
      ...disk.sharing(),
      ...(compactor.isLogStuck() && { isLogStuck: true }),
      sending: sender.sending(),
      receiving: receiver.receiving()
    })
    return { compactor, disk, sender, receiver, onFailed: failedCommands.failed, loops, topics, holdsCopy, status }
  }
)
