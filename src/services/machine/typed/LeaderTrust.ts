/**
 * Lets every server apply a command that the leader has accepted, even if this program's checks
 * refuse it.
 *
 * A release may edit a schema's filter, and servers can't compare the code of their filters.
 * Suppose that each server ran its own filter during a deployment, and the new filter is stricter.
 * Two upgraded servers would skip an acknowledged command, and outvote the third. So only the
 * leader runs the checks, before it appends the command, and all servers follow its decision. A
 * handler's result, event or timer may contain a string that an earlier release has accepted. So if
 * a string filter from the command's schema refuses such a value, the command doesn't fail
 * (`InputFilters.ts`).
 */
import type * as Schema from "effect/Schema"
import { hasFeature } from "../../../support/Features.ts"
import * as InputFilters from "../encoding/InputFilters.ts"
import { type Codec, codec, lenientCodec } from "../encoding/ValueCodec.ts"
import type { NodeHooks } from "../interface/NodeHooks.ts"
import { commandCodec, type Contract } from "./Contract.ts"

/**
 * The codecs with which a server runs one version of a machine. Unlike a client's, they let some
 * values pass although a check of their schema refuses them.
 */
export interface Lenient<C = unknown, R = unknown, A = unknown> {
  /** The codec for commands that the leader has accepted. It ignores the schema's checks. */
  readonly trusted: Codec<C>
  readonly timer: Codec<C>
  readonly result: Codec<R>
  readonly answer: Codec<A>
  readonly event: Codec<unknown> | undefined
  readonly filters: InputFilters.InputFilters
}

export const excusedWarning =
  "a check refuses a command or a handler's value, but this server has applied the command, "
  + "because another release may accept it. If no release has edited the check, test the value in the handler "
  + "(docs/change-machines.md#checks-and-types)"

export class LeaderTrust {
  #level = 0
  /**
   * True if the program has wrapped `apply`. The wrapper may change a command, so the bytes that
   * arrive here may not be those that the leader has checked.
   */
  isWrapped = false
  /**
   * False while the commands come from a leader whose program has wrapped `apply`. Such a leader
   * doesn't check commands before it appends them.
   */
  hasCheckingLeader = true
  /**
   * True while the server applies a command that this program's checks refuse. The command's
   * result, events and timers may repeat its values, so the filters of the command's schema are
   * ignored for them too.
   */
  isTrusting = false
  /**
   * True once a value has been accepted although a check refuses it. `CommandRunner` then logs
   * `excusedWarning`.
   */
  hasExcused = false

  /**
   * True from the feature level `leaderChecks` on. Below it, each server runs its own checks, as
   * earlier releases do, and a replay of those entries must give the same results.
   */
  get isInForce(): boolean {
    return hasFeature({ level: this.#level }, "leaderChecks")
  }

  get trustsCommands(): boolean {
    return this.isInForce && !this.isWrapped && this.hasCheckingLeader
  }

  readonly hooks: Required<Pick<NodeHooks, "onTitanLevel" | "onWrapped">> = {
    onTitanLevel: (level) => void (this.#level = Math.max(this.#level, level)),
    onWrapped: () => void (this.isWrapped = true)
  }

  codecsOf<C, R, Q, A>({ codecs, schemas }: Pick<Contract<C, R, Q, A>, "codecs" | "schemas">): Lenient<C, R, A> {
    const filters = InputFilters.of(schemas.command)
    const ofTexts = InputFilters.ofTexts(schemas.command)
    const all = InputFilters.withEffects(schemas.command)
    const lenient = <T>(
      schema: Schema.Codec<T, unknown>,
      strict: Codec<T> = codec(schema),
      usual = ofTexts
    ): Codec<T> =>
      lenientCodec(strict, schema, (value) => {
        const isExcused = this.isInForce && InputFilters.refuseAlone(this.isTrusting ? all : usual, schema, value)
        this.hasExcused ||= isExcused
        return isExcused
      })
    return {
      trusted: commandCodec(schemas, lenientCodec(codec(schemas.command), schemas.command, () => true)),
      timer: commandCodec(schemas, lenient(schemas.command)),
      result: lenient(schemas.result, codecs.result),
      answer: lenient(schemas.answer, codecs.answer, filters),
      event: schemas.event && lenient(schemas.event),
      filters
    }
  }
}
