/** Builds the parts that take, send and receive snapshots. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Event } from "../../../domain/Event.ts"
import type * as NodeState from "../../../domain/NodeState.ts"
import type { NodeStorage } from "../../adapters/NodeStorage.ts"
import type { NodeTransport } from "../../adapters/NodeTransport.ts"
import type { DiskUse } from "../../machine/interface/DiskUse.ts"
import type { StorageError } from "../../Storage.ts"
import type { Applier } from "../apply/Applier.ts"
import { DiskKeeper } from "../disk/DiskKeeper.ts"
import type { PendingRequests } from "../waiting/PendingRequests.ts"
import * as Compactor from "./Compactor.ts"
import * as FailedCommands from "./FailedCommands.ts"
import * as SnapshotReceiver from "./SnapshotReceiver.ts"
import * as SnapshotRepair from "./SnapshotRepair.ts"
import * as SnapshotSender from "./SnapshotSender.ts"

export interface SnapshotWork {
  readonly compactor: Compactor.Compactor
  readonly disk: DiskKeeper
  readonly sender: SnapshotSender.SnapshotSender
  readonly receiver: SnapshotReceiver.SnapshotReceiver
  /** Called when the state machine has thrown at the entry with this index. */
  readonly onFailed: (index: number) => void
  readonly loops: ReadonlyArray<Effect.Effect<never, StorageError>>
}

interface Given {
  readonly transport: NodeTransport
  readonly applier: Applier
  readonly requests: PendingRequests
  readonly offer: (event: Event) => void
  readonly storage: NodeStorage
  readonly state: () => NodeState.NodeState
  readonly now: () => number
  readonly use: DiskUse | undefined
}

/** The time in which the core handles an event, and the storage deletes the previous snapshot. */
const settleMs = 20

const trimLog = Effect.fnUntraced(function*(
  compactor: Compactor.Compactor,
  { offer, storage: { pages } }: Pick<Given, "offer" | "storage">,
  tailBytesMax: number
) {
  // The compactor reports a failed snapshot, and pauses after it.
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
  function*({ applier, now, requests, use, ...shared }: Given): Effect.fn.Return<SnapshotWork, never, Scope.Scope> {
    const { counts } = requests
    const { checkSnapshot, identity: { nodeId }, pages, space } = shared.storage
    const disk: DiskKeeper = new DiskKeeper({
      id: nodeId,
      space: space ?? Effect.undefined,
      use,
      now,
      lastApplied: applier.lastApplied,
      latestBytes: () => shared.state().snapshot.sizeBytes,
      pages,
      waitingBytes: () => requests.bytes,
      trimLog: (tailBytesMax) => trimLog(compactor, shared, tailBytesMax)
    })
    const compactor: Compactor.Compactor = yield* Compactor.make({
      ...shared,
      applier,
      counts,
      onCapture: disk.onCapture,
      users: use?.users ?? []
    })
    const sender = yield* SnapshotSender.make({ ...shared, counts, renew: Effect.ignore(compactor.renew) })
    const receiver = yield* SnapshotReceiver.make({ ...shared, counts, makeRoomFor: disk.makeRoomFor })
    const failedCommands = FailedCommands.make(compactor, () => shared.state().snapshot.last.index)
    const loops = [compactor.run, failedCommands.run, sender.run, receiver.run]
    if (space !== undefined) loops.push(disk.run)
    if (checkSnapshot !== undefined) loops.push(SnapshotRepair.run(nodeId, checkSnapshot, compactor))
    if (pages !== undefined) loops.push(...SnapshotRepair.loopsFor(nodeId, pages, compactor))
    return { compactor, disk, sender, receiver, onFailed: failedCommands.failed, loops }
  }
)
