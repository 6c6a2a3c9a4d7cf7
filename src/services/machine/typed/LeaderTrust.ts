/**
 * Lets every server apply a command that the leader has accepted, even if this program's checks
 * refuse it.
 *
 * A release may edit a filter, which no server can compare with another program's. If each server
 * ran its own, two upgraded servers would skip an acknowledged command, and outvote the third. So
 * the leader runs the checks before the log, and its verdict counts for all.
 */
import { hasFeature } from "../../../support/Features.ts"
import { type Codec, lenientCodec } from "../encoding/ValueCodec.ts"
import type { NodeHooks } from "../interface/NodeHooks.ts"
import { commandCodec, type Options } from "./Contract.ts"

/** The codecs for a command that the checks refuse, and for values that may repeat it. */
export interface Lenient<C = unknown, R = unknown, A = unknown> {
  readonly command: Codec<C>
  readonly result: Codec<R>
  readonly answer: Codec<A>
  readonly event: Codec<unknown> | undefined
}

export const lenientCodecs = <C, R, Q, A>(schemas: Options<C, R, Q, A>): Lenient<C, R, A> => ({
  command: commandCodec(schemas, lenientCodec(schemas.command)),
  result: lenientCodec(schemas.result),
  answer: lenientCodec(schemas.answer),
  event: schemas.event && lenientCodec(schemas.event)
})

export const appliedAnyway = "a check of this program refuses a command that the leader has accepted, so a release has "
  + "edited the check, or it isn't pure. This server applies the command, like the others. To change a check, "
  + "declare the next version (docs/change-machines.md)"

export class LeaderTrust {
  #level = 0
  /** False if a wrapper may change commands, so that no leader has seen the bytes that arrive. */
  isPossible = true

  /** Servers of earlier releases skip such a command, and a replay of their time must too. */
  get holds(): boolean {
    return this.isPossible && hasFeature({ level: this.#level }, "leaderChecks")
  }

  readonly hooks: Required<Pick<NodeHooks, "onTitanLevel" | "onWrapped">> = {
    onTitanLevel: (level) => void (this.#level = level),
    onWrapped: () => void (this.isPossible = false)
  }
}
