import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import type { WatchRequest } from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Change, WatchEvent } from "../../../../src/layers/kv/full-path/WatchFrames.ts"
import type { KeyChange } from "../../../../src/layers/kv/store/ChangeLog.ts"
import * as StoredValue from "../../../../src/layers/kv/store/StoredValue.ts"
import * as WatchHub from "../../../../src/layers/kv/watches/WatchHub.ts"
import { randomBelow } from "../../../domain/Given.ts"
import { TestLog, type Write } from "../store/changeLog.ts"
import { bytes, everything, keyOf, open, prefix, single, small, text } from "../store/watching.ts"

/** Returns the event that a watch must report for a change, or `undefined` for none. */
const expectedOf = (change: KeyChange, request: WatchRequest): string | undefined => {
  const from = text(request.keys.from)
  const to = request.keys.to === undefined ? `${from}\0` : text(request.keys.to) || "\u0100"
  const kind = change.current === undefined ? "delete" : "put"
  if (change.key < from || change.key >= to || (request.only ?? kind) !== kind) return undefined
  const previous = request.previous === true && change.previous !== undefined
    ? StoredValue.revision(change.previous)
    : 0
  return `${change.revision} ${kind} ${change.key} ${previous}`
}

const describeChange = (change: Change, revision: number): string =>
  `${revision} ${change._tag.toLowerCase()} ${keyOf(change)} ${change.previous?.revision ?? 0}`

describe("many watches", () => {
  const draw = (seed: number) =>
    Effect.gen(function*() {
      const below = randomBelow(seed)
      const log = new TestLog()
      const hub = WatchHub.make(log, { ...small, steps: 1 + below(40), runs: () => 2 + below(4) })
      const key = () => Array.from({ length: 1 + below(3) }, () => "abc"[below(3)]).join("")
      const keys = () => {
        const [from, to] = [key(), key()].toSorted()
        return [single(key()), prefix(key()), everything, { from: bytes(from ?? ""), to: bytes(`${to}b`) }][below(4)] ??
          everything
      }
      const writes = () =>
        Array.from(
          { length: below(8) === 0 ? 30 : below(4) },
          (): Write => [key(), below(3) === 0 ? undefined : "x".repeat(below(90))]
        )
      const watches: Array<
        { readonly request: WatchRequest; readonly events: Array<WatchEvent>; readonly from: number }
      > = []
      const scope = yield* Scope.make()
      const watch = Effect.fnUntraced(function*() {
        const from = below(2) === 0 ? undefined : Math.max(1, log.revision + 5 - below(60))
        const request: WatchRequest = {
          keys: keys(),
          ...(from === undefined ? {} : { from }),
          ...(below(2) === 0 ? { previous: true } : {}),
          ...([{}, {}, { only: "put" }, { only: "delete" }] as const)[below(4)]
        }
        const { events, read } = yield* open(hub, request)
        watches.push({ request, events, from: from ?? log.revision + 1 })
        const pause = below(4) === 0 ? 15 : below(4)
        const reading = Effect.andThen(Effect.repeat(Effect.yieldNow, { times: pause }), read)
        yield* Effect.forkIn(Effect.exit(Effect.forever(reading)), scope, { startImmediately: true })
      })
      for (let step = 0; step < 150; step++) {
        const next = () => log.revision + 1 + below(3)
        const choice = below(20)
        if (choice < 2) yield* watch()
        else if (choice === 2) log.compact(Math.max(log.compactedRevision, log.revision - below(40)))
        else if (choice === 3) {
          const first = next()
          log.restore([[first, writes()], [first + 2, writes()]], log.revision - below(60))
        } else log.write(next(), writes())
        yield* Effect.repeat(Effect.yieldNow, { times: below(4) })
      }
      yield* Effect.repeat(Effect.yieldNow, { times: 800 })
      yield* Scope.close(scope, Exit.void)
      return { log, watches }
    })

  it.effect("each gets exactly the changes that it wants, or learns that they are compacted", () =>
    Effect.gen(function*() {
      let complete = 0
      let compacted = 0
      let split = 0
      for (let seed = 1; seed <= 30; seed++) {
        const { log, watches } = yield* draw(seed)
        for (const { events, from, request } of watches) {
          const changed = events.flatMap((event) => event._tag === "Changed" ? [event] : [])
          const got = changed.flatMap(({ changes, revision }) =>
            changes.map((change) => describeChange(change, revision))
          )
          const wanted = log.all.flatMap((change) => change.revision < from ? [] : expectedOf(change, request) ?? [])
          const last = events[events.length - 1]
          const isCompacted = last?._tag === "Compacted"
          assert.deepStrictEqual(got, isCompacted ? wanted.slice(0, got.length) : wanted, `seed ${seed}`)
          // A part is the last one of its revision if and only if another revision follows.
          for (const [i, { isLast, revision }] of changed.entries()) {
            const next = changed[i + 1]
            if (next !== undefined || !isCompacted) {
              assert.strictEqual(isLast, next?.revision !== revision, `seed ${seed}`)
            }
            split += isLast ? 0 : 1
          }
          let known = from - 1
          for (const event of events) {
            if (event._tag === "Changed" || event._tag === "Compacted") {
              assert.isAbove(event.revision, known, `seed ${seed}`)
            }
            if (event._tag === "Progress" || (event._tag === "Changed" && event.isLast)) known = event.revision
          }
          if (isCompacted) compacted++
          else complete++
        }
      }
      assert.isAbove(complete, 100)
      assert.isAbove(compacted, 30)
      assert.isAbove(split, 100)
    }))
})
