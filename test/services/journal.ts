/**
 * A state machine over bytes that has every optional member: a list of texts, which subscribers can
 * follow from any position.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { SubscriptionFailed } from "../../src/services/RaftNode.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
export const text = (encoded: Uint8Array): string => new TextDecoder().decode(encoded)

type Optional = Partial<Pick<StateMachine["Service"], "isFullFor" | "levels" | "renumber" | "whileLeading">>

/**
 * Returns the layer of a machine. `subscribe` takes the number of texts to skip. Each message is a
 * text. It dies at the request "defect".
 */
export const journal = (optional: Optional = {}): Layer.Layer<StateMachine> =>
  Layer.sync(StateMachine, () => {
    let texts: ReadonlyArray<string> = []
    const changed = Latch.makeUnsafe()
    const wake = (): void => {
      changed.openUnsafe()
      changed.closeUnsafe()
    }
    const after = (position: number): Effect.Effect<ReadonlyArray<string>> =>
      Effect.suspend(() =>
        texts.length > position ? Effect.succeed(texts.slice(position)) : Effect.andThen(changed.await, after(position))
      )
    return StateMachine.of({
      apply: (commands) =>
        Effect.sync(() => {
          const results = commands.map(({ command }) => {
            texts = [...texts, text(command)]
            return bytes(String(texts.length))
          })
          wake()
          return results
        }),
      query: () => Effect.sync(() => bytes(texts.join(" "))),
      snapshot: Effect.sync(() => Stream.succeed(bytes(JSON.stringify(texts)))),
      restore: (content) =>
        Effect.map(Stream.mkUint8Array(content), (saved) => {
          texts = JSON.parse(text(saved))
          wake()
        }),
      subscribe: (request) => {
        const asked = text(request)
        if (asked === "defect") throw new Error("a defect of the machine")
        if (!/^\d+$/.test(asked)) {
          return Stream.fail(new SubscriptionFailed({ reason: "Refused", message: `not a position: ${asked}` }))
        }
        let position = Number(asked)
        const more = Effect.map(Effect.suspend(() => after(position)), (found) => {
          position += found.length
          return found.map(bytes)
        })
        return Stream.flattenIterable(Stream.fromEffectRepeat(more))
      },
      ...optional
    })
  })
