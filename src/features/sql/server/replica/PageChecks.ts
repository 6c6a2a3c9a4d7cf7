/**
 * Decides when a server compares its pages with their checksums. SQLite doesn't compare them when
 * it reads, so a leader with a damaged page could compute a wrong write, and all servers would
 * store it.
 *
 * The *ledger* holds the checksums. A server verifies a page when it changes the page or copies it
 * into a snapshot, and after a checkpoint has moved it. The *writer*, the SQLite process that runs
 * the leader's writes, verifies its WAL when it opens, and before a write if its last check is over
 * 10 minutes old. Before a planned transfer of leadership, the leader waits up to 3 seconds for its
 * own check.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Latch from "effect/Latch"
import { pageBytes } from "../../pages/ChangedPages.ts"
import type { PageLedger } from "../../pages/PageLedger.ts"
import type { ReplicaFile } from "./ReplicaFile.ts"

/** The pause between two regular checks of all pages. Such a check reads 13 MB per second. */
export const checkMs = 600_000
const slicePauseMs = 20

/**
 * The time for which the result of a check is reused. Within it, further reports of damage cause no
 * second check. Nor does becoming the leader, if the server checked when the transfer was
 * announced.
 */
const trustMs = 60_000

/** A database up to this size is checked whenever its writer opens, which takes about 25 ms. */
export const smallBytesMax = 32 << 20

/**
 * A new leader delays writes for its check by at most this long. It can go on without the result,
 * because a regular check has read the pages recently.
 */
export const delayMsMax = 1500

export interface Parts {
  readonly isInThread: boolean
  readonly fork: (work: Effect.Effect<unknown>) => Fiber.Fiber<unknown>
  readonly present: Latch.Latch
  readonly copy: () => ReplicaFile | undefined
  readonly ledger: () => PageLedger
  readonly onDamage: (copy: ReplicaFile, error: unknown) => void
}

/** A check of the pages in `copy`, made so that this server can write as the leader of `term`. */
interface CheckForTerm {
  readonly term: number
  readonly copy: ReplicaFile
  readonly ended: Effect.Effect<unknown>
}

export class PageChecks {
  readonly #parts: Parts
  /**
   * The file that existed when the server started. It is kept here until its first check has ended.
   */
  #found: { readonly copy: ReplicaFile; check?: Fiber.Fiber<unknown> } | undefined
  #suspicion: Fiber.Fiber<unknown> | undefined
  #announced: CheckForTerm | undefined
  #leading: CheckForTerm | undefined

  constructor(parts: Parts) {
    this.#parts = parts
    const regular = Effect.delay(this.#checkAll(Effect.sleep(slicePauseMs)), checkMs)
    if (!parts.isInThread) parts.fork(Effect.forever(regular))
  }

  get isSmall(): boolean {
    return this.#parts.ledger().size * pageBytes <= smallBytesMax
  }

  /**
   * Returns the file if it is at the same command as the ledger, so that the ledger's checksums
   * apply to it. After a restart, the file can be ahead.
   */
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
    return this.#run((copy) => copy.check(this.#parts.ledger, pause))
  }

  /** Records a file that existed at startup, so that `admit` checks it before it is used. */
  onFound(copy: ReplicaFile): void {
    this.#found = { copy }
  }

  /**
   * Makes the file available to readers and the writer, by opening the latch `present`. A file that
   * existed at startup must pass a check first. Commands are applied meanwhile, because they verify
   * each page that they change.
   */
  admit(copy: ReplicaFile): void {
    const { fork, ledger, onDamage, present } = this.#parts
    const found = this.#found
    if (found?.copy !== copy) return void present.openUnsafe()
    const checked = Effect.catchDefect(
      Effect.suspend(() => copy.check(ledger, Effect.yieldNow)),
      (error) => Effect.sync(() => onDamage(copy, error))
    )
    found.check ??= fork(Effect.map(checked, () => {
      this.#found = undefined
      if (copy === this.#parts.copy()) present.openUnsafe()
    }))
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

  /** Begins the check that this server needs if it becomes the next leader after `term`. */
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
    // If the check after the server's start is still running, writes wait for that one anyway.
    if (this.#found?.copy === copy) return void (this.#leading = { term, copy, ended: Effect.void })
    const whole = fits(this.#announced) ? this.announcedCheck : Fiber.await(fork(this.#checkAll()))
    const waited = Effect.timeoutOption(whole, delayMsMax)
    this.#leading = { term, copy, ended: Fiber.await(fork(waited)) }
  }

  /**
   * Checks the pages after a writer has opened, before its first statement. A small database is
   * checked completely each time. A large one is checked completely only once in a term, and this
   * method waits at most `delayMsMax` for that check. After that, only the pages that checkpoints
   * have moved are checked.
   */
  beforeWriting(term: number): Effect.Effect<unknown> {
    return this.#run((copy) => {
      if (this.isSmall) return Effect.map(this.#checkAll(), () => this.#leading = { term, copy, ended: Effect.void })
      this.onLeading(term)
      return Effect.andThen(this.#leading?.ended ?? Effect.void, this.afterCheckpoint)
    })
  }
}
