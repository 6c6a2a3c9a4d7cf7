/** Passes the writes of clients to the `DatabaseLeader` of the current term. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import * as Stream from "effect/Stream"
import { Overloaded } from "../../../../services/errors/RaftErrors.ts"
import * as Reply from "../../../../services/machine/encoding/Reply.ts"
import { type EarlyCommand, type EarlyWork, together } from "../../../../services/machine/interface/EarlyWork.ts"
import type { Leader } from "../../../../services/StateMachine.ts"
import { decodeCommand, oldClient, storeCommandOf, transferNotice, type Version } from "../../model/Messages.ts"
import { isUpload } from "../../model/UploadMessages.ts"
import { DatabaseLeader, type Parts } from "./DatabaseLeader.ts"
import { removeUploads, Uploads } from "./Uploads.ts"

/** A command that changes nothing, because no version of Titan can read this first byte. */
const voided = Uint8Array.of(255)

type Lasting = Omit<Parts, "node" | "now" | "newVersion" | "fork" | "handOver">

export class Writes implements EarlyWork {
  readonly #parts: Lasting
  #lead: DatabaseLeader | undefined
  #uploads: Uploads | undefined
  #serial = 0
  /**
   * Returns an effect that waits for the open read transactions before a transfer of leadership.
   * Each reads from a SQLite snapshot on this server, which its client can't reach once another
   * server leads.
   */
  drainReads: EarlyWork["drain"] = () => undefined

  constructor(parts: Lasting) {
    this.#parts = parts
    removeUploads(parts.path)
  }

  get problem(): string | undefined {
    return this.#lead?.problem
  }

  /**
   * Hands the leadership to another server. Call it when this server's readers can't see its latest
   * commits.
   */
  readonly resign: Effect.Effect<unknown> = Effect.suspend(() => this.#lead?.resign ?? Effect.void)

  /**
   * Before a transfer of leadership, tells all servers to verify the checksums of their pages. It
   * waits only for this server's check, because the followers finish at about the same time.
   */
  readonly beforeTransfer = (): Effect.Effect<unknown> | undefined => {
    const { node, pages: { checks } } = this.#parts.replica
    if (checks.isSmall) return undefined
    const announced = Effect.flatMap(Deferred.await(node), ({ append }) => append(transferNotice))
    return Effect.ignore(Effect.andThen(announced, checks.announcedCheck))
  }

  readonly drain = (): Effect.Effect<unknown> | undefined =>
    this.#lead && together([this.#lead.drain(), this.drainReads()])

  readonly transferEnd = (): Effect.Effect<void> | undefined => {
    const events = this.#lead?.events
    if (events?.state.admission._tag !== "Draining") return undefined
    return events.until(({ admission, writer }) => admission._tag === "Open" || writer === "Ended")
  }

  readonly resume = (afterMs: number): void => this.#lead?.resume(afterMs)

  followOwner(turn: Version): Stream.Stream<Uint8Array> {
    return this.#lead?.events.followOwner(turn) ?? Stream.empty
  }

  readonly closeWriter: Effect.Effect<void> = Effect.suspend(() => this.#lead?.room.closeWriter ?? Effect.void)

  readonly isEarly = (): boolean => true

  readonly voided = (): Uint8Array => voided

  readonly run = ({ allowPolling, answer, append, command: bytes, isAwaited }: EarlyCommand): void => {
    if (isUpload(bytes)) return this.#lead ? this.#uploads?.run(bytes, answer) : answer(Exit.fail(new Overloaded()))
    const command = decodeCommand(bytes)
    const lead = this.#lead
    if (command === undefined || command._tag === "Pages") return answer(Exit.succeed(Reply.unreadable))
    if (command._tag === "Write") return answer(Exit.succeed(oldClient))
    if (lead === undefined) return answer(Exit.fail(new Overloaded()))
    if (command.isPolled === true) allowPolling()
    lead.add({ run: command, store: storeCommandOf(bytes), answer, append, isAwaited, failures: 0 })
  }

  whileLeading({ now }: Leader): Effect.Effect<never> {
    return Effect.scoped(Effect.gen({ self: this }, function*() {
      const node = yield* Deferred.await(this.#parts.replica.node)
      const term = node.term()
      const fork = yield* FiberSet.makeRuntime<never, unknown, never>()
      const newVersion = (): Version => ({ term, serial: ++this.#serial })
      const lead = new DatabaseLeader({ ...this.#parts, node, now, fork, handOver: node.handOver, newVersion })
      this.#uploads = new Uploads({ ...this.#parts, node, now, fork })
      yield* Effect.addFinalizer(() => Effect.sync(() => removeUploads(this.#parts.path)))
      this.#lead = lead
      return yield* lead.run(() => this.#lead = undefined)
    }))
  }
}
