import { assert, describe, it } from "@effect/vitest"
import type { Sequenced } from "../../src/domain/Entry.ts"
import { Sessions } from "../../src/domain/Session.ts"
import { PendingRequests } from "../../src/services/node/waiting/PendingRequests.ts"
import { LinkedMap, LinkedSet } from "../../src/support/LinkedMap.ts"
import { randomBelow } from "../domain/Given.ts"

describe("a linked map", () => {
  it("holds the same entries as a built-in map, in the same order, after any operations", () => {
    const below = randomBelow(7)
    const linked = new LinkedMap<number, number>()
    const model = new Map<number, number>()
    for (let i = 0; i < 2000; i++) {
      const key = below(20)
      switch (below(5)) {
        case 0:
        case 1:
          linked.set(key, i)
          model.set(key, i)
          break
        case 2:
          assert.strictEqual(linked.delete(key), model.delete(key))
          break
        case 3: {
          const value = model.get(key)
          linked.moveToEnd(key)
          if (value === undefined) break
          model.delete(key)
          model.set(key, value)
          break
        }
        default:
          if (below(50) > 0) break
          linked.clear()
          model.clear()
      }
      assert.deepStrictEqual([...linked], [...model])
      assert.deepStrictEqual([...linked.keys(), ...linked.values()], [...model.keys(), ...model.values()])
      assert.deepStrictEqual(linked.toArray(), [...model.values()])
      assert.strictEqual(linked.first, model.values().next().value)
      assert.deepStrictEqual(
        [linked.size, linked.get(key), linked.has(key)],
        [model.size, model.get(key), model.has(key)]
      )
    }
  })

  it("is iterated like a built-in map while entries are added and removed", () => {
    const seen = (map: LinkedMap<number, string> | Map<number, string>) => {
      for (let i = 1; i <= 8; i++) map.set(i, "")
      const keys: Array<number> = []
      for (const [key] of map) {
        keys.push(key)
        // Remove the entry itself and its neighbors on both sides, and add a new one at the end.
        if (key === 2) { for (const gone of [2, 1, 3]) map.delete(gone) }
        if (key === 5) { for (const gone of [4, 5]) map.delete(gone) }
        if (key === 8) map.delete(8)
        if (key === 8) map.set(9, "")
      }
      return keys
    }
    assert.deepStrictEqual(seen(new LinkedMap()), [1, 2, 4, 5, 6, 7, 8, 9])
    assert.deepStrictEqual(seen(new Map()), [1, 2, 4, 5, 6, 7, 8, 9])
  })
})

it("a linked set knows its oldest element, and adding one again changes nothing", () => {
  const set = new LinkedSet<string>().add("a").add("b").add("a")
  assert.deepStrictEqual([set.first, set.size, [...set]], ["a", 2, ["a", "b"]])
  assert.deepStrictEqual([set.delete("a"), set.delete("a"), set.has("a"), set.first], [true, false, false, "b"])
})

/**
 * Returns how many iterators over built-in maps and sets `run` creates. Each one may walk over as
 * many holes as there are entries.
 */
const iteratorsMadeBy = (run: () => void): number => {
  let made = 0
  const restore: Array<() => void> = []
  for (const prototype of [Map.prototype, Set.prototype]) {
    for (const name of ["entries", "keys", "values", "forEach", Symbol.iterator] as const) {
      const original: unknown = Reflect.get(prototype, name)
      if (typeof original !== "function") continue
      const counted = function(this: unknown, ...given: ReadonlyArray<unknown>): unknown {
        made++
        return Reflect.apply(original, this, given)
      }
      Object.defineProperty(prototype, name, { value: counted, configurable: true, writable: true })
      restore.push(() =>
        void Object.defineProperty(prototype, name, { value: original, configurable: true, writable: true })
      )
    }
  }
  try {
    run()
  } finally {
    for (const one of restore) one()
  }
  return made
}

describe("the work for one command does not grow with the number of sessions and requests", () => {
  const count = 1000

  it("a command of one session examines no other session, and neither does trimming", () => {
    const sessions = new Sessions()
    const opening = { _tag: "OpenSession", timeMs: 0, sessionsMax: count, timeoutMs: 1000 } as const
    for (let id = 1; id <= count; id++) sessions.open(id, opening)
    const apply = (sequenced: Sequenced) => {
      if (sessions.admit(sequenced, 1, 0) === 0) sessions.keep(sequenced, new Uint8Array(1))
    }
    const iterators = iteratorsMadeBy(() => {
      for (let sequence = 1; sequence <= 3; sequence++) {
        for (let session = 1; session <= count; session++) apply({ session, sequence, firstUnanswered: sequence })
      }
    })
    assert.strictEqual(iterators, 0)
    // One iterator, over the sessions whose answers have become too large.
    assert.strictEqual(iteratorsMadeBy(() => sessions.trim()), 1)
    assert.strictEqual(sessions.size, count)
  })

  it("adding and removing a request examines no other request", () => {
    const requests = new PendingRequests({ timeoutMs: 1000, waitingMax: 2 * count, waitingBytesMax: 1 << 20 })
    const ids = Array.from({ length: count }, () => requests.read(0, new Uint8Array(1), () => {}))
    const iterators = iteratorsMadeBy(() => {
      for (const id of ids) {
        requests.read(5, new Uint8Array(1), () => {})
        requests.cancel(id)
        requests.expire(1)
        requests.nextDeadlineMs()
      }
    })
    assert.strictEqual(iterators, 0)
    assert.deepStrictEqual([requests.size, requests.nextDeadlineMs()], [count, 1005])
  })
})
