/**
 * Tests of the checks that compare answers with the order of changes: each finds a planted
 * violation.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import { readable } from "../../src/layers/kv/client/ReadableValue.ts"
import { Txn } from "../../src/promise.ts"
import { Watched } from "../simulation/coordinationWatches.ts"
import type { Held } from "./Leases.ts"
import * as OrderChecks from "./OrderChecks.ts"
import type { Transaction } from "./Recording.ts"

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

const position = (revision: number): string => `${revision}@cluster`

/** A key that was created at `revision`. */
const put = (key: string, value: string, revision: number, version = 1, createRevision = revision) =>
  readable({
    type: "put",
    key,
    keyBytes: bytes(key),
    value: bytes(value),
    revision,
    createRevision,
    version,
    lease: 0,
    previous: undefined,
    position: position(revision)
  })

type Group = Parameters<Watched["receive"]>[0]

const watched = (...groups: ReadonlyArray<Group["changes"]>) => {
  const transactions = new Watched("txn/", false)
  transactions.receive({ revision: 1, position: position(1), changes: [] })
  for (const changes of groups) {
    const revision = changes[0]?.revision ?? 0
    transactions.receive({ revision, position: position(revision), changes })
  }
  return { isComplete: true, transactions }
}

const both = (id: number) => Result.getOrThrow(Txn.all(Txn.put("txn/a", `${id}`), Txn.put("txn/b", `${id}`)).operation)

const wrote = { _tag: "Wrote" } as const

/** Transaction `id` writes its number to two keys. */
const transaction = (id: number, revision: number, call: number, fields: Partial<Transaction> = {}): Transaction => ({
  id,
  client: id,
  operation: both(id),
  outcome: {
    _tag: "Done",
    value: { _tag: "Done", revision, result: { _tag: "Ran", succeeded: true, results: [wrote, wrote] } }
  },
  call,
  return: call + 5,
  ...fields
})

const first = [put("txn/a", "1", 3), put("txn/b", "1", 3)]
const second = [put("txn/a", "2", 7, 2, 3), put("txn/b", "2", 7, 2, 3)]
const found = (...args: Parameters<typeof OrderChecks.transactions>): string =>
  OrderChecks.transactions(...args).join("\n")

describe("transactions", () => {
  const right = [transaction(1, 3, 0), transaction(2, 7, 10)]

  it("have the effects and the answers that the order of changes gives", () => {
    assert.strictEqual(found(right, watched(first, second)), "")
  })

  it("take effect as a whole, and once", () => {
    assert.match(found(right, watched(first, second.slice(1))), /it should deliver "7 txn\/a/)
    assert.match(found(right, watched(first)), /request 2 .* was answered but is not in the log/)
    const again = [put("txn/a", "1", 9, 3, 3), put("txn/b", "1", 9, 3, 3)]
    assert.match(found(right, watched(first, second, again)), /applied at most once: request 1 again/)
  })

  it("take effect between call and return", () => {
    const late = transaction(1, 3, 10)
    const early = transaction(2, 7, 0)
    assert.match(found([late, early], watched(first, second)), /request 1 .* was called after request 2/)
  })

  it("return what they read at their place in the order", () => {
    const operation = Result.getOrThrow(
      Txn.if(Txn.isMissing("txn/a")).then(Txn.put("txn/a", "3")).else(Txn.get("txn/b")).operation
    )
    const read = (value: string, version: number, revision: number) => {
      const item = { key: bytes("txn/b"), value: bytes(value), createRevision: 3, revision, version, lease: 0 }
      const got = { _tag: "Got", items: [item], count: 1, more: false } as const
      const result = { _tag: "Ran", succeeded: false, results: [got] } as const
      return transaction(3, 8, 20, {
        operation,
        outcome: { _tag: "Done", value: { _tag: "Done", revision: 8, result } }
      })
    }
    assert.strictEqual(found([...right, read("2", 2, 7)], watched(first, second)), "")
    assert.match(found([...right, read("1", 1, 3)], watched(first, second)), /request 3 .* which was never right/)
  })

  it("may be applied if their outcome is unknown, but not if they were refused", () => {
    const open = transaction(2, 7, 10, { outcome: { _tag: "Unknown" }, return: undefined })
    assert.strictEqual(found([transaction(1, 3, 0), open], watched(first, second)), "")
    assert.strictEqual(found([transaction(1, 3, 0), open], watched(first)), "")
    const refused = transaction(2, 7, 10, { outcome: { _tag: "NotApplied" } })
    assert.match(found([transaction(1, 3, 0), refused], watched(first, second)), /not applied means not applied/)
  })
})

describe("the watch of all changes", () => {
  const written = {
    client: 1,
    op: "put",
    key: "a",
    value: "x",
    expected: null,
    ok: true,
    output: { _tag: "Written", revision: 7 },
    call: 0,
    return: 5
  } as const

  it("has every acknowledged put", () => {
    const check = (puts: ReadonlyMap<number, ReadonlyMap<string, string>>) =>
      OrderChecks.puts([written], { isComplete: true, puts })
    assert.deepStrictEqual(check(new Map([[7, new Map([["a", "x"]])]])), [])
    assert.lengthOf(check(new Map([[7, new Map([["a", "y"]])]])), 1)
    assert.lengthOf(check(new Map([[8, new Map([["a", "x"]])]])), 1)
  })
})

describe("a lease", () => {
  const held: Held = { lease: 5, keys: ["lease/a", "lease/b"], untilMs: 1000, revokedMs: undefined, endedMs: undefined }
  const check = (fields: Partial<Held>, atMs: number, revision = 9) =>
    OrderChecks.leases([{ ...held, ...fields }], {
      deleted: new Map([["lease/a", { revision: 9, atMs }], ["lease/b", { revision, atMs }]])
    })

  it("ends after its client's deadline, and deletes its keys together", () => {
    assert.deepStrictEqual(check({}, 1000), [])
    assert.deepStrictEqual(check({ revokedMs: 800 }, 900), [])
    assert.deepStrictEqual(check({}, 900), ["Leases: 5 ended 100 ms before its client's deadline"])
    assert.deepStrictEqual(check({ endedMs: 700 }, 1100), ["Leases: 5 ended 300 ms before its client's deadline"])
    assert.deepStrictEqual(check({}, 1000, 10), ["Leases: the keys of 5 were deleted at different revisions"])
  })
})
