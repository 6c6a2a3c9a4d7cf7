/**
 * Gives slow commands their own sessions and batches, so that they delay no other commands. Each
 * such session with its batches is a *lane*. See `RaftClient.lane`.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { isRunning } from "../machine/encoding/Reply.ts"
import type { ProposeError } from "./ClientErrors.ts"
import type { WriteTraffic } from "./ClientSession.ts"
import { RequestBatcher } from "./RequestBatcher.ts"
import type { Revise } from "./RequestKinds.ts"
import { withShortPolls } from "./ShortPolls.ts"

export type Propose = (command: Uint8Array, revise?: Revise) => Effect.Effect<Uint8Array, ProposeError>

/**
 * The most lanes that a client creates for separate names. A name can come from an incoming
 * request, so the number of lanes must be limited. Further names share one lane for each value of
 * `isEager`.
 */
const lanesMax = 64

export class Lanes {
  /** The sending rules, including the session, for the commands that belong to no lane. */
  readonly first: WriteTraffic
  readonly #all: Array<WriteTraffic>
  readonly #newTraffic: () => WriteTraffic
  readonly #scope: Scope.Scope

  constructor(newTraffic: () => WriteTraffic, scope: Scope.Scope) {
    this.#newTraffic = newTraffic
    this.#scope = scope
    this.first = newTraffic()
    this.#all = [this.first]
  }

  #latest: Parameters<WriteTraffic["onStatus"]> | undefined

  readonly onStatus: WriteTraffic["onStatus"] = (...told) => {
    this.#latest = told
    for (const { onStatus } of this.#all) onStatus(...told)
  }

  /** Returns `RaftClient.lane`. A lane opens its session with its first command. */
  using(
    parts: ConstructorParameters<typeof RequestBatcher>[0]
  ): Effect.Effect<(name: string, isEager: boolean) => Propose> {
    return Effect.gen({ self: this }, function*() {
      const fork = Effect.runForkWith(yield* Effect.context<never>())
      const lanes = new Map<string, Propose>()
      const closings: Array<Effect.Effect<void>> = []
      let isClosed = false
      const close = Effect.suspend(() => {
        isClosed = true
        return Effect.all(closings, { discard: true })
      })
      yield* Scope.addFinalizer(this.#scope, close)
      const open = (isEager: boolean): Propose => {
        const traffic = this.#newTraffic()
        this.#all.push(traffic)
        if (this.#latest !== undefined) traffic.onStatus(...this.#latest)
        const batcher = new RequestBatcher(parts, {
          ...traffic,
          send: withShortPolls(traffic.send),
          isEager,
          isRunning
        })
        closings.push(Fiber.interrupt(fork(batcher.run)), batcher.close)
        return (command, revise) => batcher.ask(command, undefined, revise)
      }
      return (name, isEager) => {
        if (isClosed) return () => Effect.interrupt
        const own = `${isEager} ${name}`
        const key = lanes.size < lanesMax || lanes.has(own) ? own : `${isEager}`
        const lane = lanes.get(key) ?? open(isEager)
        lanes.set(key, lane)
        return lane
      }
    })
  }
}
