/**
 * The commands that a leader has appended since it last reset its *writer*, the SQLite process that
 * runs writes ahead of the log. Each command carries changed pages, builds on the pages of the one
 * before, and has a higher *serial* number.
 *
 * If a command takes no effect, the writer has pages that the log will never have. The chain is
 * then *broken*.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { EarlyCommand, NodeAccess } from "../../../../services/machine/interface/EarlyWork.ts"
import { encodeCommand, type Version } from "../../model/Messages.ts"
import type { Event } from "./LeaderState.ts"

/** The pause before a command is appended again after the log has refused it as `Overloaded`. */
const pauseMs = 20
const offersMax = 500

/** The number of parts of a large transaction that share one round trip and one sync. */
export const partsTogether = 4

export class CommandChain {
  readonly #node: NodeAccess
  readonly #newVersion: () => Version
  readonly #report: (event: Event) => void
  readonly #first: Version
  #last: Version
  /** The serials of the latest command that was appended, and of the latest that was applied. */
  #appended = 0
  #applied = 0
  #underWay = 0
  /** Open while no command waits for its result. */
  readonly settled = Latch.makeUnsafe(true)
  isBroken = false

  constructor(node: NodeAccess, base: Version, newVersion: () => Version, report: (event: Event) => void) {
    this.#report = report
    this.#node = node
    this.#last = base
    this.#newVersion = newVersion
    this.#first = newVersion()
  }

  break(): void {
    if (this.isBroken) return
    this.isBroken = true
    this.#report({ _tag: "Broken" })
  }

  /**
   * Called for each command that takes effect. A late command of an earlier chain breaks this one,
   * because the writer doesn't have its pages.
   */
  onApplied({ serial, term }: Version): void {
    if (term !== this.#first.term || serial < this.#first.serial) return this.break()
    this.#applied = serial
    this.#report({ _tag: "Applied", serial })
  }

  /**
   * The serial of the latest command that this chain has made. The writer already has that
   * command's rows, even if the log has not committed it yet.
   */
  get appended(): number {
    return this.#appended
  }

  /** Returns the next command, and the function to call when it has its result. */
  #next(part: Uint8Array, store?: Uint8Array): readonly [Uint8Array, () => void] {
    const base = this.#last
    const { serial } = this.#last = this.#newVersion()
    this.#appended = serial
    if (this.#underWay++ === 0) this.settled.closeUnsafe()
    const onEnd = (): void => {
      if (this.#applied < serial) this.break()
      if (--this.#underWay === 0) this.settled.openUnsafe()
    }
    return [encodeCommand({ _tag: "Pages", base, serial, part }, store), onEnd]
  }

  /**
   * Makes the command for the last part of a client's transaction. Returns a function that appends
   * the command, so that the caller can choose when.
   */
  end(append: EarlyCommand["append"], part: Uint8Array, store: Uint8Array | undefined): () => void {
    const [command, onEnd] = this.#next(part, store)
    return () => append(command, onEnd)
  }

  /** Appends a command, and waits for its result. */
  #offer(command: Uint8Array, count = 1): Effect.Effect<unknown, unknown> {
    return Effect.catchIf(
      this.#node.append(command),
      ({ _tag }) => _tag === "Overloaded" && count < offersMax && !this.isBroken,
      () => Effect.andThen(Effect.sleep(pauseMs), () => this.#offer(command, count + 1))
    )
  }

  /**
   * Appends parts of a transaction together, and waits for their results. The wait lets other
   * commands get into the log before the caller sends more parts.
   */
  send(...parts: ReadonlyArray<Uint8Array>): Effect.Effect<void> {
    return Effect.suspend(() => {
      const all = parts.map((part) => {
        const [command, onEnd] = this.#next(part)
        return { command, onEnd, serial: this.#appended }
      })
      const sent = Effect.gen({ self: this }, function*() {
        const offers = all.map(({ command }) => Effect.isSuccess(this.#offer(command)))
        if ((yield* Effect.all(offers, { concurrency: "unbounded" })).includes(false)) return
        // A nearly full log can take the parts in another order. A part that came before its
        // predecessor has changed nothing, so append it again.
        for (const [i, { command }] of all.slice(1).entries()) {
          if (this.#applied === all[i]?.serial && !this.isBroken) yield* this.#offer(command)
        }
      })
      return Effect.ensuring(Effect.ignore(sent), Effect.sync(() => all.forEach(({ onEnd }) => onEnd())))
    })
  }
}
