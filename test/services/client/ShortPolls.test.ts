import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { withShortPolls } from "../../../src/services/client/ShortPolls.ts"
import * as NamedRequests from "../../../src/services/machine/encoding/NamedRequests.ts"
import { running, unreadable } from "../../../src/services/machine/encoding/Reply.ts"

it.effect("a long command travels again only to a server that doesn't know its number", () =>
  Effect.gen(function*() {
    const item = { bytes: NamedRequests.encode("sql.shop", new Uint8Array(5000)) }
    const replies = [running, running, unreadable, running, unreadable]
    const sizes: Array<number> = []
    const send = withShortPolls((_, items) => {
      sizes.push(...items.map(({ bytes }) => NamedRequests.decode(bytes).request.length))
      return Effect.succeed(replies.splice(0, 1).map(Exit.succeed))
    })
    const first = {}
    const answers = yield* Effect.forEach([first, first, first, first, {}], (to) => send(to as never, [item as never]))
    assert.deepStrictEqual(sizes, [5000, 1, 1, 5000, 5000])
    assert.deepStrictEqual(answers.flat(), [running, running, running, running, unreadable].map(Exit.succeed))
  }))
