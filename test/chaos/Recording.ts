/**
 * Records the observations of the clients: the history of single keys, stale reads, and counts by
 * kind of operation. Also collects violations that are found during the run.
 */
import type { StoreAnswer, StoreResult } from "../../src/layers/kv/full-path/Messages.ts"
import type { Operation } from "../../src/layers/kv/full-path/Operations.ts"
import type * as History from "../../src/testing/history/History.ts"
import type { Outcome as RequestOutcome } from "../../src/testing/history/Outcome.ts"
import type { Held } from "./Leases.ts"

export type Outcome =
  | { readonly _tag: "Done"; readonly output: History.Output }
  | { readonly _tag: "Refused"; readonly why: string }
  | { readonly _tag: "Unknown"; readonly why: string }

export interface Asked {
  readonly op: History.Recorded["op"]
  readonly key: string
  readonly value: string | null
  readonly expected: number | null
}

/** An answer that a server gave from its applied state, without asking others. */
export interface StaleRead {
  readonly key: string
  readonly server: string
  readonly incarnation: number
  readonly minIndex: number
  readonly appliedIndex: number
  /** 0: the key did not exist. */
  readonly revision: number
  readonly value: string | null
}

/** A transaction, and its outcome as far as the client knows it. `id` counts from 1. */
export interface Transaction {
  readonly id: number
  readonly client: number
  readonly operation: Operation
  readonly outcome: RequestOutcome<StoreAnswer | StoreResult>
  readonly call: number
  /** `undefined`: no return was observed. */
  readonly return: number | undefined
}

export interface Count {
  acknowledged: number
  refused: number
  unknown: number
}

/**
 * A counter's acknowledged increments, those with an unknown outcome, and the highest value that
 * any client has seen.
 */
export interface Counted {
  acknowledged: number
  unknown: number
  highest: number
}

const violationsMax = 100

export class Recording {
  readonly history: Array<History.Recorded> = []
  readonly staleReads: Array<StaleRead> = []
  readonly transactions: Array<Transaction> = []
  readonly leases: Array<Held> = []
  readonly counts = new Map<string, Count>()
  readonly counters = new Map<string, Counted>()
  /** By list: the items whose append was acknowledged, and those whose outcome is unknown. */
  readonly lists = new Map<string, { readonly acknowledged: Array<string>; readonly unknown: Set<string> }>()
  /** Number of refused or unanswered requests by reason. */
  readonly reasons = new Map<string, number>()
  readonly violations: Array<string> = []
  /** The time of the first violation. */
  violatedMs: number | undefined
  acknowledgedWrites = 0
  /** The highest revision in any recorded answer. */
  highestRevision = 0
  longestGapMs = 0
  longestGapAtMs = 0
  readonly #startMs = performance.now()
  #lastWriteMs = performance.now()
  #clients = 0

  /** Milliseconds since the recording began. */
  get nowMs(): number {
    return performance.now() - this.#startMs
  }

  get nowNs(): number {
    return Math.round(this.nowMs * 1e6)
  }

  /**
   * Returns a new client number. In the history each client waits for an answer before its next
   * request, so a client that gave up continues under a new number.
   */
  newClient(): number {
    return ++this.#clients
  }

  violate(text: string): void {
    this.violatedMs ??= this.nowMs
    if (this.violations.length < violationsMax) this.violations.push(text)
  }

  count(kind: string, outcome: "acknowledged" | "refused" | "unknown", why?: string): void {
    const count = this.counts.get(kind) ?? { acknowledged: 0, refused: 0, unknown: 0 }
    count[outcome]++
    this.counts.set(kind, count)
    if (why !== undefined) this.saw(`${outcome}: ${why}`)
  }

  /** Counts a refused or unanswered attempt, even if the client retries. */
  saw(reason: string): void {
    this.reasons.set(reason, (this.reasons.get(reason) ?? 0) + 1)
  }

  /** Notes that a write was acknowledged. */
  wrote(): void {
    const nowMs = performance.now()
    this.acknowledgedWrites++
    const gapMs = nowMs - this.#lastWriteMs
    if (gapMs > this.longestGapMs) {
      this.longestGapMs = gapMs
      this.longestGapAtMs = this.nowMs
    }
    this.#lastWriteMs = nowMs
  }

  get sinceWriteMs(): number {
    return performance.now() - this.#lastWriteMs
  }

  /** Starts to measure the time without writes, because no client was writing before. */
  beginWriting(): void {
    this.#lastWriteMs = performance.now()
    this.longestGapMs = 0
  }

  /** Includes the time since the last write in the longest gap. */
  endWriting(): void {
    const gapMs = performance.now() - this.#lastWriteMs
    if (gapMs > this.longestGapMs) {
      this.longestGapMs = gapMs
      this.longestGapAtMs = this.nowMs
    }
  }

  /**
   * Runs one request of a client and records its result. Returns the outcome and the client's
   * number for its next request.
   */
  async record(
    kind: string,
    client: number,
    asked: Asked,
    run: () => Promise<Outcome>
  ): Promise<{ readonly outcome: Outcome; readonly client: number }> {
    const call = this.nowNs
    const outcome = await run()
    const end = this.nowNs
    const fields = { client, ...asked, call }
    switch (outcome._tag) {
      case "Done": {
        this.history.push({ ...fields, ok: true, output: outcome.output, return: end })
        this.highestRevision = Math.max(this.highestRevision, outcome.output.revision)
        const isChange = outcome.output._tag === "Written" || outcome.output._tag === "Deleted"
        if (isChange) this.wrote()
        this.count(kind, "acknowledged")
        return { outcome, client }
      }
      case "Refused":
        this.history.push({ ...fields, ok: false, output: null, return: end })
        this.count(kind, "refused", outcome.why)
        return { outcome, client }
      case "Unknown":
        this.history.push({ ...fields, ok: asked.op === "get" ? false : null, output: null, return: null })
        this.count(kind, "unknown", outcome.why)
        return { outcome, client: this.newClient() }
    }
  }
}
