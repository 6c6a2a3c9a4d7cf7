/**
 * The events of a server, each as a number. Events that come in several variants have consecutive
 * numbers from the first of their kind.
 */
import type { Change } from "../../src/domain/Configuration.ts"
import type { LogIndex } from "../../src/domain/Entry.ts"
import { isLeader } from "../../src/domain/NodeState.ts"
import { type Wish, wishes } from "./bound.ts"
import { idOf, nodesMax } from "./numbering.ts"
import { type Action, bytesAt, type Packet, type Server } from "./Server.ts"
import type { Permutation } from "./Symmetry.ts"

export const tick = 0
export const quorumLost = 1
export const propose = 2
export const start = 3
/** A start in a life with a lower number than all lives before it. */
export const startLower = 4
/** A start without the snapshot, which is damaged. */
export const startDamaged = 5
/** The server is replaced by one with the same id and an empty disk, which waits to be added. */
export const startEmpty = 6
/** The requested snapshot could not be taken. */
export const snapshotFailed = 7
/** The successor has not taken over in time. */
export const transferOver = 8
/** One event for each peer. */
export const loseFirst = 9
export const resendFirst = loseFirst + nodesMax
export const sentFirst = resendFirst + nodesMax
export const transferFirst = sentFirst + nodesMax
/** One event for each commit index. */
export const readFirst = transferFirst + nodesMax
export const askFirst = readFirst + 8
/** One event for each last index of the snapshot. */
export const snapshotFirst = askFirst + 8
/** One event for each number of writes. */
export const flushFirst = snapshotFirst + 8
/** One event for each kind of change and the servers that it concerns. */
const changeFirst = flushFirst + 16
const changesOfWish = nodesMax * nodesMax
/** One event for each message and each way in which it arrives. */
const deliverFirst = changeFirst + wishes.length * changesOfWish
/** A message arrives as usual, late, or with an unreadable entry at one of the indices 1 to 7. */
const ways = 9

/** `other` matters only for changes that concern two servers. */
export const change = (wish: Wish, node: number, other: number): number =>
  changeFirst + wishes.indexOf(wish) * changesOfWish + node * nodesMax + other

export const isAboutTwo = (wish: Wish): boolean => wish === "remove one and promote another"

export const isChange = (event: number): boolean => event >= changeFirst && event < deliverFirst

export const changesOf = (event: number): ReadonlyArray<Change> => {
  const wish = wishes[Math.floor((event - changeFirst) / changesOfWish)]
  const id = idOf(Math.floor((event - changeFirst) % changesOfWish / nodesMax))
  switch (wish) {
    case "add a voter":
    case "add a learner":
      return [{ _tag: "Add", id, address: undefined, becomes: wish === "add a voter" ? "Voter" : "Learner" }]
    case "promote":
      return [{ _tag: "Promote", id }]
    case "demote":
      return [{ _tag: "Demote", id }]
    case "remove":
      return [{ _tag: "Remove", id }]
    case "remove one and promote another":
      return [{ _tag: "Remove", id }, { _tag: "Promote", id: idOf((event - changeFirst) % nodesMax) }]
    default:
      throw new Error(`${event} is not a change`)
  }
}

export const deliver = (packet: number, isLate: boolean): number => deliverFirst + ways * packet + (isLate ? 1 : 0)

export const deliverUnreadable = (packet: number, index: LogIndex): number => deliverFirst + ways * packet + 1 + index

export const isDelivery = (event: number): boolean => event >= deliverFirst

export const isStart = (event: number): boolean => event >= start && event <= startEmpty

/** Returns the message that arrives, or -1 if the event is not a delivery. */
export const packetIn = (event: number): number => isDelivery(event) ? Math.floor((event - deliverFirst) / ways) : -1

const wayOf = (event: number): number => isDelivery(event) ? (event - deliverFirst) % ways : 0

export const isLate = (event: number): boolean => wayOf(event) === 1

/** Returns the index of the entry that the receiver can't read, if there is one. */
export const unreadableIn = (event: number): LogIndex | undefined => wayOf(event) > 1 ? wayOf(event) - 1 : undefined

/**
 * Returns the event with the servers renamed. `renamePacket` renames them in the message that
 * arrives.
 */
export const renamed = (event: number, permutation: Permutation, renamePacket: (packet: number) => number): number => {
  if (isDelivery(event)) return deliver(renamePacket(packetIn(event)), false) + wayOf(event)
  if (isChange(event)) {
    const pair = (event - changeFirst) % changesOfWish
    const node = Math.floor(pair / nodesMax)
    const other = pair % nodesMax
    return event - pair + (permutation[node] ?? 0) * nodesMax + (permutation[other] ?? 0)
  }
  if (event < loseFirst || event >= readFirst) return event
  const first = event - (event - loseFirst) % nodesMax
  return first + (permutation[event - first] ?? 0)
}

const delivery = ({ from, message }: Packet, isLate: boolean): Action => {
  if (message._tag !== "InstallSnapshot") {
    const event = { _tag: "Received", from, message } as const
    return isLate && message._tag === "AppendEntriesResponse"
      ? { _tag: "Turned", event }
      : { _tag: "Step", event, isLate }
  }
  const { snapshot, term } = message
  return {
    _tag: "Step",
    event: isLate
      ? { _tag: "SnapshotPieceReceived", from, term }
      : { _tag: "SnapshotReceived", from, term, snapshot },
    isLate: false
  }
}

const unreadable = ({ from, message }: Packet, unreadableIndex: LogIndex): Action => {
  if (message._tag !== "AppendEntries") throw new Error(`${message._tag} has no entries`)
  return { _tag: "Step", event: { _tag: "Received", from, message, unreadableIndex }, isLate: false }
}

export const actionOf = (
  { state }: Server,
  event: number,
  packetOf: (packet: number) => Packet
): Action => {
  const unreadableIndex = unreadableIn(event)
  if (unreadableIndex !== undefined) return unreadable(packetOf(packetIn(event)), unreadableIndex)
  if (isDelivery(event)) return delivery(packetOf(packetIn(event)), isLate(event))
  if (isChange(event)) {
    return { _tag: "Step", event: { _tag: "Reconfigure", requestId: 0, changes: changesOf(event) }, isLate: false }
  }
  if (event >= flushFirst) return { _tag: "Flush", count: event - flushFirst }
  if (event >= snapshotFirst) return { _tag: "Snapshot", index: event - snapshotFirst }
  if (event >= readFirst) {
    const isAsk = event >= askFirst
    const floor = event - (isAsk ? askFirst : readFirst)
    return { _tag: "Step", event: { _tag: "Read", requestIds: [floor], by: isAsk ? "Leader" : "Round" }, isLate: false }
  }
  if (event >= transferFirst) {
    const to = idOf(event - transferFirst)
    return { _tag: "Step", event: { _tag: "TransferLeadership", requestId: 0, to }, isLate: false }
  }
  if (event >= sentFirst) {
    return { _tag: "Step", event: { _tag: "SnapshotSent", peer: idOf(event - sentFirst) }, isLate: false }
  }
  if (event >= resendFirst) return { _tag: "Resend", to: idOf(event - resendFirst) }
  if (event >= loseFirst) {
    return { _tag: "Step", event: { _tag: "PeerLost", peer: idOf(event - loseFirst) }, isLate: false }
  }
  switch (event) {
    case quorumLost:
      return { _tag: "QuorumLost" }
    case start:
      return { _tag: "Start", how: "as usual" }
    case startLower:
      return { _tag: "Start", how: "lower" }
    case startDamaged:
      return { _tag: "Start", how: "damaged" }
    case startEmpty:
      return { _tag: "Start", how: "empty" }
    case transferOver:
      return { _tag: "TransferOver" }
    case snapshotFailed:
      return { _tag: "Step", event: { _tag: "SnapshotFailed" }, isLate: false }
    case propose: {
      const bytes = bytesAt(state?.term ?? 0, (state?.log.lastIndex ?? 0) + 1)
      const proposals = [{ requestId: 0, bytes, sequenced: undefined }]
      return { _tag: "Step", event: { _tag: "Propose", proposals }, isLate: false }
    }
    default:
      // A server whose election timeout has passed has not heard a leader for at least as long as a
      // lease lasts.
      return { _tag: "Step", event: { _tag: "Ticked" }, isLate: state !== undefined && !isLeader(state) }
  }
}
