/**
 * A cluster of real `NodeState`s in one thread, without Effect. The test controls the network, the
 * clock and the disks. `checkState`, `checkStep` and `Figure3` check every step of every server.
 *
 * ```ts
 * const cluster = new PureCluster({ voters: ["n1", "n2", "n3"] })
 * cluster.elect("n1")
 * cluster.propose("n1", "a")
 * cluster.settle()
 * ```
 */
import { isSnapshotWanted } from "../../src/domain/Compaction.ts"
import { members, unknown } from "../../src/domain/Configuration.ts"
import { ticked } from "../../src/domain/Event.ts"
import * as Log from "../../src/domain/Log.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import type * as NodeState from "../../src/domain/NodeState.ts"
import { none } from "../../src/domain/Snapshot.ts"
import { nextDeadlineMs } from "../../src/domain/Step.ts"
import type { InstallSnapshot, PeerMessage } from "../../src/services/Transport.ts"
import { Violation } from "../../src/testing/rules/Figure3.ts"
import { Disk } from "./Disk.ts"
import { Servers } from "./Servers.ts"

export type { Observed, Reply } from "./Servers.ts"

export interface Packet {
  readonly from: NodeId
  readonly to: NodeId
  readonly message: PeerMessage
}

export type Where = (packet: Packet) => boolean

export class PureCluster extends Servers {
  packets: Array<Packet> = []
  private readonly cuts = new Set<string>()

  /**
   * Replaces a server by an empty one with the same id. Messages of the former one still arrive.
   */
  empty(id: NodeId, configuration = unknown): void {
    this.figure3.lostDisk(id)
    this.make(id, new Disk(configuration))
  }

  // ---- network

  protected override post(from: NodeId, to: NodeId, message: PeerMessage): void {
    this.watch(() => this.figure3.sawMessage(from, to, message))
    if (!this.cuts.has(`${from}>${to}`)) this.packets.push({ from, to, message })
  }

  /** Loses messages from `from` to `to` until `heal`, including those under way. */
  cutOneWay(from: NodeId, to: NodeId): void {
    this.cuts.add(`${from}>${to}`)
    this.drop((packet) => packet.from === from && packet.to === to)
  }

  cut(a: NodeId, b: NodeId): void {
    this.cutOneWay(a, b)
    this.cutOneWay(b, a)
  }

  isolate(id: NodeId): void {
    for (const other of this.ids) if (other !== id) this.cut(id, other)
  }

  /**
   * Loses all new messages from and to `id`. Messages that are under way still arrive, however
   * late.
   */
  silence(id: NodeId): void {
    for (const other of this.ids) this.cuts.add(`${id}>${other}`).add(`${other}>${id}`)
  }

  heal(): void {
    this.cuts.clear()
  }

  drop(where: Where = () => true): ReadonlyArray<Packet> {
    const dropped = this.packets.filter(where)
    this.packets = this.packets.filter((packet) => !where(packet))
    return dropped
  }

  /** Delivers a message, which may also be a copy of an earlier one. */
  hand({ from, message, to }: Packet): void {
    if (!this.isUp(to)) return
    if (message._tag === "InstallSnapshotResponse") return
    if (message._tag !== "InstallSnapshot") return this.step(to, { _tag: "Received", from, message })
    this.step(to, { _tag: "SnapshotPieceReceived", from, term: message.term })
    if (this.isUp(to)) this.receiveSnapshot(to, from, message)
  }

  /** Delivers the oldest message that matches. Returns false if no message matches. */
  deliverOne(where: Where = () => true): boolean {
    const at = this.packets.findIndex(where)
    const [packet] = at < 0 ? [] : this.packets.splice(at, 1)
    if (packet === undefined) return false
    this.hand(packet)
    return true
  }

  /**
   * Delivers matching messages in the order of sending until none is left. Returns how many there
   * were.
   */
  settle(where: Where = () => true): number {
    for (let count = 0; count < 100_000; count++) if (!this.deliverOne(where)) return count
    throw new Violation("Liveness", "messages never end")
  }

  // ---- snapshots

  /** Takes a snapshot of the applied state, which is durable at once. */
  takeSnapshot(id: NodeId): void {
    this.captureSnapshot(id)
    this.saveSnapshot(id)
  }

  /** Damages the snapshot on the disk of a server that is down. */
  damageSnapshot(id: NodeId): void {
    const { disk } = this.server(id)
    disk.snapshot = none(disk.configuration)
  }

  isDamaged(id: NodeId): boolean {
    return this.disk(id).prev.index > this.disk(id).snapshot.last.index
  }

  /** Hands over a snapshot that has arrived completely. */
  receiveSnapshot(id: NodeId, from: NodeId, { snapshot, term }: Pick<InstallSnapshot, "snapshot" | "term">): void {
    this.disk(id).received.set(snapshot.last.index, snapshot)
    this.step(id, { _tag: "SnapshotReceived", from, term, snapshot })
    const sender = this.isUp(from) ? this.state(from) : undefined
    if (sender?.role._tag === "Leader" && sender.role.progress.get(id)?.needsState === true) {
      this.step(from, { _tag: "SnapshotSent", peer: id })
    }
  }

  // ---- time

  /** Ticks only `id`, at its deadline or later. */
  timeout(id: NodeId): void {
    this.nowMs = Math.max(this.nowMs, this.state(id).deadlineMs)
    this.step(id, ticked)
  }

  /**
   * Makes `id` the leader: waits until no server is loyal to another leader, and then lets only
   * `id` stand for election.
   */
  elect(id: NodeId): NodeState.LeaderState {
    this.nowMs += this.settings.electionTimeoutMsMax
    this.step(id, ticked)
    this.settle()
    return this.leaderState(id)
  }

  /** Lets `ms` pass. Every server acts at its deadline, and messages arrive at once. */
  run(ms: number, where: Where = () => true): void {
    const end = this.nowMs + ms
    for (;;) {
      this.settle(where)
      const due = this.ids.filter((id) => this.isUp(id)).map((id) => nextDeadlineMs(this.state(id)))
      const next = Math.max(this.nowMs, Math.min(...due))
      if (next > end || due.length === 0) break
      this.nowMs = next
      for (const id of this.ids) {
        if (this.isUp(id) && nextDeadlineMs(this.state(id)) <= this.nowMs) {
          this.step(id, ticked)
          this.sendSnapshotsAgain(id)
        }
        this.endSnapshots(id)
      }
    }
    this.nowMs = end
  }

  /** Finishes the snapshot in progress, and takes the requested one. */
  private endSnapshots(id: NodeId): void {
    if (!this.isUp(id) || this.stillWriting.has(id)) return
    this.saveSnapshot(id)
    if (this.server(id).isAskedForSnapshot) this.takeSnapshot(id)
  }

  /** Sends snapshots again, as the driver does until the core no longer wants it. */
  sendSnapshotsAgain(id: NodeId): void {
    const state = this.isUp(id) ? this.state(id) : undefined
    if (state?.role._tag !== "Leader") return
    for (const peer of state.role.progress.keys()) if (isSnapshotWanted(state, peer)) this.sendSnapshot(id, peer)
  }

  /**
   * Ends all faults, and checks that the cluster recovers: within `ms` one server leads, and all
   * logs and state machines are equal.
   */
  converge(ms = 20_000): NodeId {
    this.heal()
    for (const id of this.ids) {
      if (this.isUp(id)) this.releaseDisk(id)
      else this.restart(id)
    }
    for (let left = ms; left > 0; left -= 100) {
      this.run(100)
      const leader = this.agreed()
      if (leader !== undefined) return leader
    }
    throw new Violation("Liveness", `after ${ms} ms without faults the servers do not agree`)
  }

  private agreed(): NodeId | undefined {
    const [leader, ...others] = this.leaders()
    if (leader === undefined || others.length > 0) return undefined
    const last = Log.lastId(this.state(leader).log)
    const equal = members(this.state(leader).configuration.latest).every((id) =>
      Log.matches(this.state(id).log, last) && this.state(id).log.lastIndex === last.index
      && this.server(id).appliedIndex === last.index
    )
    return equal ? leader : undefined
  }
}
