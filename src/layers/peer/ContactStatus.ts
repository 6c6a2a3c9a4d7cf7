/**
 * Records how calls to the other servers ended, so that an operator can see why a server has no
 * leader.
 */
import type { NodeId } from "../../domain/NodeId.ts"
import { hasDiagnosis } from "../../services/errors/ReleasedTexts.ts"
import type { Contact, ContactProblem } from "../../services/Transport.ts"
import * as ConnectionErrors from "../http/ConnectionErrors.ts"
import type { ClockReading } from "./connections/PeerConnection.ts"
import * as PeerRpc from "./connections/PeerRpc.ts"

interface Known {
  /**
   * Why the peer can't be reached, or `undefined` while a connection is open. An open connection
   * counts as healthy, because it is closed soon after the peer falls silent.
   */
  problem: ContactProblem | undefined
  reason: string | undefined
  diagnosis?: string | undefined
  /** When a connection was last open. */
  lastMs: number | undefined
  /** The durations of the latest round trips to the peer, oldest first. */
  latestMs: ReadonlyArray<number>
  /** How far the peer's wall clock was ahead of this server's at the latest reading. */
  clockAheadMs?: number
  /** The version of Titan that the peer announced when the open connection began. */
  version: string | undefined
  /** The URL at which the peer serves etcd clients, as it last announced it. */
  etcdUrl: string | undefined
}

/**
 * The number of round trips that are kept for each peer. `steadyRoundTripMs` needs all of them,
 * because a smaller sample may consist only of answers that a slow start or a pause has delayed.
 */
const answersMin = 8

/**
 * Returns the median. It is used instead of the average, so that a few late answers don't make the
 * network look slow.
 */
const median = (times: ReadonlyArray<number>): number | undefined =>
  times.toSorted((a, b) => a - b)[Math.floor((times.length - 1) / 2)]

const versionLengthMax = 64
const urlLengthMax = 2048

const unknown = "it has not been called yet"

const contactProblem = (error: unknown): ContactProblem => {
  if (error instanceof PeerRpc.Refused || ConnectionErrors.statusOf(error) === 403) return "Unwanted"
  const obstacle = ConnectionErrors.obstacleOf(error)
  if (obstacle === "NotListening") return "ConnectionRefused"
  return obstacle === "Timeout" ? "Silent" : "Unreachable"
}

export class ContactStatus {
  readonly #now: () => number
  readonly #known = new Map<NodeId, Known>()

  /** `now` returns the time of a monotonic clock, in milliseconds. */
  constructor(now: () => number) {
    this.#now = now
  }

  /** Records that a connection to `peer` is open. */
  reached(peer: NodeId, { etcdUrl, version }: Pick<PeerRpc.Welcome, "etcdUrl" | "version"> = {}): void {
    const { latestMs = [] } = this.#known.get(peer) ?? {}
    this.#known.set(peer, {
      problem: undefined,
      reason: undefined,
      lastMs: this.#now(),
      latestMs,
      version: version?.slice(0, versionLengthMax),
      etcdUrl: etcdUrl?.slice(0, urlLengthMax)
    })
  }

  /**
   * Starts to measure a round trip. The caller calls the returned function when `peer` has
   * answered.
   */
  asked(peer: NodeId): () => void {
    const askedMs = this.#now()
    return () => {
      const known = this.#known.get(peer)
      if (known === undefined) return
      known.latestMs = [...known.latestMs, this.#now() - askedMs].slice(-answersMin)
    }
  }

  /**
   * Returns the shortest of the latest round trips to `peer`, because longer ones include pauses of
   * the processes. Returns `undefined` before there are enough answers.
   */
  steadyRoundTripMs(peer: NodeId): number | undefined {
    const { latestMs = [] } = this.#known.get(peer) ?? {}
    return latestMs.length < answersMin ? undefined : Math.min(...latestMs)
  }

  /**
   * Estimates how far `peer`'s wall clock is ahead of this server's. The peer read `theirMs` at
   * some moment between `askedMs` and `answeredMs` on this server's clock. So only the amount by
   * which `theirMs` lies outside that interval counts as a difference.
   */
  compareClocks(peer: NodeId, { answeredMs, askedMs, theirMs }: ClockReading): void {
    const known = this.#known.get(peer)
    if (known === undefined || known.problem !== undefined || !Number.isSafeInteger(theirMs)) return
    known.clockAheadMs = Math.round(Math.max(0, theirMs - answeredMs) + Math.min(0, theirMs - askedMs))
  }

  /** Records that a call to `peer` failed, or that the connection to it has ended. */
  lost(peer: NodeId, error: unknown, reason: string): void {
    const before = this.#known.get(peer)
    const lastMs = before !== undefined && before.problem === undefined ? this.#now() : before?.lastMs
    this.#known.set(peer, {
      problem: contactProblem(error),
      reason,
      diagnosis: error instanceof PeerRpc.Refused ? error.diagnosis : undefined,
      lastMs,
      latestMs: before?.latestMs ?? [],
      version: undefined,
      etcdUrl: before?.etcdUrl
    })
  }

  /** Returns true if the last call to `peer` ended in a refusal that time alone won't resolve. */
  isRefused(peer: NodeId): boolean {
    const known = this.#known.get(peer)
    return known?.problem === "Unwanted" && !hasDiagnosis(known, "StillJoining")
  }

  forget(peer: NodeId): void {
    this.#known.delete(peer)
  }

  of(peer: NodeId, hasAddress: boolean): Contact {
    const known: Partial<Known> = this.#known.get(peer) ?? {
      problem: hasAddress ? "Unreachable" : "NoAddress",
      reason: hasAddress ? unknown : "its address is unknown"
    }
    const { lastMs, latestMs = [], problem, reason, version } = known
    const announced = {
      ...(known.diagnosis === undefined ? {} : { diagnosis: known.diagnosis }),
      ...(version === undefined ? {} : { version }),
      ...(known.clockAheadMs === undefined ? {} : { clockAheadMs: known.clockAheadMs }),
      ...(known.etcdUrl === undefined ? {} : { etcdUrl: known.etcdUrl })
    }
    const ageMs = problem === undefined ? 0 : lastMs === undefined ? undefined : this.#now() - lastMs
    return { id: peer, problem, reason, ageMs, roundTripMs: median(latestMs), ...announced }
  }
}
