/**
 * Decides when a server compares its pages with their checksums. SQLite reads pages without them,
 * so a leader with a damaged page could compute a wrong write, and all servers would store it.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { pageBytes } from "../../pages/ChangedPages.ts"
import type { PageLedger } from "../../pages/PageLedger.ts"
import type { ReplicaFile } from "./ReplicaFile.ts"

/** The pages are checked after a start, and then after pauses, at 13 MB per second. */
const firstCheckMs = 10_000
export const checkMs = 600_000
const slicePauseMs = 20

/** The time for which a check stands in for another one of the same purpose. */
const trustMs = 60_000

/** A database of this size is checked whenever its writer opens, which takes about 25 ms. */
export const smallBytesMax = 32 << 20

/** A new leader whose file has passed an earlier check delays writes by at most so long. */
export const delayMsMax = 1500

export interface Parts {
  readonly isInThread: boolean
  readonly fork: (work: Effect.Effect<unknown>) => Fiber.Fiber<unknown>
  readonly copy: () => ReplicaFile | undefined
  readonly ledger: () => PageLedger
  readonly onDamage: (copy: ReplicaFile, error: unknown) => void
}

/** A check for the leader of `term`. */
interface CheckForTerm {
  readonly term: number
  readonly copy: ReplicaFile
  readonly ended: Effect.Effect<unknown>
}

export class PageChecks {
  readonly #parts: Parts
  /** The file that has passed a whole check. The regular checks keep that result recent. */
  #passed: ReplicaFile | undefined
  #suspicion: Fiber.Fiber<unknown> | undefined
  #announced: CheckForTerm | undefined
  #leading: CheckForTerm | undefined

  constructor(parts: Parts) {
    this.#parts = parts
    const regular = Effect.andThen(this.#checkAll(Effect.sleep(slicePauseMs)), Effect.sleep(checkMs))
    if (!parts.isInThread) parts.fork(Effect.delay(Effect.forever(regular), firstCheckMs))
  }

  get isSmall(): boolean {
    return this.#parts.ledger().size * pageBytes <= smallBytesMax
  }

  /** Returns the file if the ledger has its checksums. After a restart, the file can be ahead. */
  #comparable(): ReplicaFile | undefined {
    const copy = this.#parts.copy()
    const { isShared, stamp } = this.#parts.ledger()
    return isShared && copy?.file.stamp.index === stamp.index ? copy : undefined
  }

  #run(check: (copy: ReplicaFile) => Effect.Effect<unknown>): Effect.Effect<unknown> {
    return Effect.suspend(() => {
      const copy = this.#comparable()
      if (copy === undefined) return Effect.void
      return Effect.catchDefect(check(copy), (error) => Effect.sync(() => this.#parts.onDamage(copy, error)))
    })
  }

  #checkAll(pause: Effect.Effect<void> = Effect.yieldNow): Effect.Effect<unknown> {
    return this.#run((copy) => Effect.map(copy.check(this.#parts.ledger, pause), () => this.#passed = copy))
  }

  /** Checks the pages that checkpoints have copied, because SQLite copies damaged frames too. */
  readonly afterCheckpoint: Effect.Effect<unknown> = this.#run((copy) => copy.checkMoved(this.#parts.ledger))

  /** Checks the file after SQLite has called it damaged. Returns true if it is being rebuilt. */
  readonly suspect: Effect.Effect<boolean> = Effect.suspend(() => {
    const { copy: present, fork } = this.#parts
    const copy = present()
    const checking = this.#suspicion ??= fork(Effect.map(this.#checkAll(), () => {
      const distrust = Effect.sync(() => void (this.#suspicion = undefined))
      fork(Effect.delay(distrust, copy === present() ? trustMs : 0))
    }))
    return Effect.map(Fiber.await(checking), () => copy === undefined || copy !== present())
  })

  /** Begins the check that this server needs if it succeeds the leader of `term`. */
  onTransferAnnounced(term: number): void {
    const { fork } = this.#parts
    const copy = this.#comparable()
    if (copy === undefined || (this.#announced?.term === term + 1 && this.#announced.copy === copy)) return
    const announced = this.#announced = { term: term + 1, copy, ended: Fiber.await(fork(this.#checkAll())) }
    const expire = Effect.sync(() => {
      if (this.#announced === announced) this.#announced = undefined
    })
    fork(Effect.andThen(announced.ended, Effect.delay(expire, trustMs)))
  }

  /** Waits for the check that `onTransferAnnounced` has begun. */
  readonly announcedCheck: Effect.Effect<unknown> = Effect.suspend(() => this.#announced?.ended ?? Effect.void)

  /** Begins the check of a large database for its new leader, unless it has begun already. */
  onLeading(term: number): void {
    const { fork } = this.#parts
    const copy = this.#comparable()
    const fits = (check: CheckForTerm | undefined): boolean => check?.term === term && check.copy === copy
    if (copy === undefined || this.isSmall || fits(this.#leading)) return
    const whole = fits(this.#announced) ? this.announcedCheck : Fiber.await(fork(this.#checkAll()))
    const waited = this.#passed === copy ? Effect.timeoutOption(whole, delayMsMax) : whole
    this.#leading = { term, copy, ended: Fiber.await(fork(waited)) }
  }

  /** Runs between the opening of a writer and its first statement. */
  beforeWriting(term: number): Effect.Effect<unknown> {
    return this.#run((copy) => {
      if (this.isSmall) return Effect.map(this.#checkAll(), () => this.#leading = { term, copy, ended: Effect.void })
      this.onLeading(term)
      return Effect.andThen(this.#leading?.ended ?? Effect.void, this.afterCheckpoint)
    })
  }
}
