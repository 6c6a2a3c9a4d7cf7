/**
 * Compares the decision about limited tokens with a model, which knows no ranges: it lists all
 * short keys, and asks for each one whether it begins with a prefix of the token.
 */
import { assert, describe, it } from "@effect/vitest"
import { queues } from "../../../../src/features/queue/server/QueueExtension.ts"
import * as Commands from "../../../../src/layers/kv/fast-path/Commands.ts"
import * as Wire from "../../../../src/layers/kv/fast-path/Wire.ts"
import { codecs, watchRequest } from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Keys, Operation } from "../../../../src/layers/kv/full-path/Operations.ts"
import { permit } from "../../../../src/layers/kv/rights/Decision.ts"
import { unwrap } from "../../../../src/layers/kv/rights/Scope.ts"
import { ofBytes, toBytes } from "../../../../src/layers/kv/store/ByteKeys.ts"
import { Forbidden } from "../../../../src/services/errors/RaftErrors.ts"
import type { Right } from "../../../../src/services/machine/interface/Rights.ts"

const pick = <A>(all: ReadonlyArray<A>): A => all[Math.floor(Math.random() * all.length)] as A
const some = <A>(max: number, make: () => A) => Array.from({ length: Math.floor(Math.random() * (max + 1)) }, make)

const words = (letters: string, length: number): ReadonlyArray<string> =>
  length === 0 ? [""] : ["", ...[...letters].flatMap((first) => words(letters, length - 1).map((rest) => first + rest))]

const prefixes = ["a", "b", "c", ...words("abc", 2).slice(1)]
const bounds = [...prefixes, ...words("\0abc\xff", 2)]

/** Longer than any bound and with one more letter, so that each gap between prefixes has a key. */
const universe = words("\0abcd\xff", 3)

const randomRights = (): ReadonlyArray<Right> =>
  some(
    6,
    () => ({ kind: "prefix", name: pick(prefixes), isPrefix: true, role: pick(["read", "write", "write"] as const) })
  )

const randomKeys = (): Keys => {
  const from = toBytes(pick(bounds))
  return Math.random() < 0.5 ? { from } : { from, to: toBytes(pick(bounds)) }
}

const randomOperation = (depth: number, mayWrite: boolean): Operation => {
  const branch = () => some(2, () => randomOperation(depth - 1, mayWrite))
  switch (pick(["Get", ...mayWrite ? ["Put", "Delete"] : [], ...depth > 0 ? ["Txn", "Txn"] : []])) {
    case "Get":
      return { _tag: "Get", keys: randomKeys() }
    case "Put":
      return { _tag: "Put", key: toBytes(pick(bounds)), value: Uint8Array.of(1) }
    case "Delete":
      return { _tag: "Delete", keys: randomKeys() }
    default: {
      const compare = some(1, () => ({ keys: randomKeys(), is: "=", to: { _tag: "Version", version: 0 } } as const))
      return { _tag: "Txn", compare, then: branch(), else: branch() }
    }
  }
}

/** Returns the keys of a range. An empty range counts as its first key. */
const keysIn = ({ from, to }: Keys): ReadonlyArray<string> => {
  const first = ofBytes(from)
  const end = to && ofBytes(to)
  return universe.filter((key) => key === first || (end !== undefined && key > first && (end === "" || key < end)))
}

const may = (rights: ReadonlyArray<Right>, needed: "read" | "write") => (key: string) =>
  rights.some(({ name, role }) => key.startsWith(name) && (role === "write" || needed === "read"))

const isPermitted = (rights: ReadonlyArray<Right>, operation: Operation): boolean => {
  switch (operation._tag) {
    case "Get":
      return keysIn(operation.keys).every(may(rights, "read"))
    case "Put":
      return may(rights, "write")(ofBytes(operation.key))
    case "Delete":
      return keysIn(operation.keys).every(may(rights, "write"))
    case "Txn":
      return operation.compare.every(({ keys }) => keysIn(keys).every(may(rights, "read"))) &&
        [...operation.then, ...operation.else].every((each) => isPermitted(rights, each))
  }
}

const decide = (rights: ReadonlyArray<Right>, kind: Parameters<typeof permit>[1], request: Uint8Array) =>
  permit(queues, kind, request, { name: "team", rights }, kind === "command" ? "write" : "read")

/** Runs a property, which returns the kind of its case. Fails if one of `kinds` is rare. */
const holds = (kinds: ReadonlyArray<string>, property: (rights: ReadonlyArray<Right>) => string) => {
  const seen = Array.from({ length: 1500 }, () => property(randomRights()))
  for (const kind of kinds) assert.isAbove(seen.filter((one) => one === kind).length, 50, kind)
}

const text = Wire.codecs({
  command: Commands.Command,
  result: Commands.Result,
  query: Commands.Query,
  answer: Commands.Answer
})

describe("the decision for random rights", () => {
  it("permits a transaction if the token has all keys of all its branches", () => {
    holds(["true", "false"], (rights) => {
      const operation: Operation = { _tag: "Txn", compare: [], then: [randomOperation(2, true)], else: [] }
      const command = { _tag: pick(["Write", "WriteAsEtcd"] as const), operation }
      const bytes = codecs.command.encode(pick([command, { _tag: "InTimeline", timeline: "t", command } as const]))
      const expected = isPermitted(rights, operation)
      const decided = decide(rights, "command", bytes)
      assert.isTrue(expected ? decided === bytes : decided instanceof Forbidden, JSON.stringify({ rights, operation }))
      return String(expected)
    })
  })

  it("permits a transaction without writes by the same rule", () => {
    holds(["true", "false"], (rights) => {
      const operation: Operation = { _tag: "Txn", compare: [], then: [], else: [randomOperation(2, false)] }
      const bytes = codecs.query.encode({ _tag: pick(["Run", "RunAsEtcd"] as const), operation })
      const expected = isPermitted(rights, operation)
      const decided = decide(rights, "query", bytes)
      assert.isTrue(expected ? decided === bytes : decided instanceof Forbidden, JSON.stringify({ rights, operation }))
      return String(expected)
    })
  })

  it("permits the requests of Titan 0.1.0 for single keys by their prefix", () => {
    holds(["true", "false"], (rights) => {
      const key = pick(prefixes) + pick(["", "a", "é"])
      const command = pick<Commands.Command>([{ _tag: "Put", key, value: Uint8Array.of(1) }, { _tag: "Delete", key }])
      const mayWrite = may(rights, "write")(key)
      assert.strictEqual(decide(rights, "command", text.command.encode(command)) instanceof Forbidden, !mayWrite)
      const read = decide(rights, "query", text.query.encode({ _tag: "Get", key }))
      assert.strictEqual(read instanceof Forbidden, !may(rights, "read")(key))
      return String(mayWrite)
    })
  })

  it("limits lists and watches to the visible keys, and refuses those without any", () => {
    holds(["all", "some", "none"], (rights) => {
      const keys = randomKeys()
      const prefix = pick(["", ...prefixes])
      const [kind, bytes, asked] = pick(
        [
          ["query", codecs.query.encode({ _tag: "Run", operation: { _tag: "Get", keys } }), keysIn(keys)],
          ["subscription", watchRequest.encode({ keys }), keysIn(keys)],
          [
            "query",
            text.query.encode({ _tag: "List", prefix, limit: 9 }),
            universe.filter((key) => key.startsWith(prefix))
          ]
        ] as const
      )
      const visible = asked.filter(may(rights, "read"))
      const decided = decide(rights, kind, bytes)
      const context = JSON.stringify({ rights, kind, keys, prefix })
      assert.strictEqual(decided instanceof Forbidden, visible.length === 0, context)
      if (decided instanceof Forbidden) return "none"
      const { bytes: inner, scope } = unwrap(decided)
      assert.deepStrictEqual([...inner], [...bytes])
      assert.deepStrictEqual(asked.filter((key) => scope?.keys.has(key) ?? true), visible, context)
      return visible.length === asked.length ? "all" : "some"
    })
  })

  it("refuses bytes that are no request, and requests that are scoped already", () => {
    const rights = [{ kind: "prefix", name: "a", isPrefix: true, role: "write" }] as const
    const scoped = decide(rights, "command", codecs.command.encode({ _tag: "GrantLease", ttlMs: 1000 }))
    assert(scoped instanceof Uint8Array)
    for (const kind of ["command", "query", "subscription"] as const) {
      assert.instanceOf(decide(rights, kind, scoped), Forbidden)
      for (let first = 0; first < 256; first++) {
        assert.instanceOf(decide(rights, kind, Uint8Array.of(first, 200, 1)), Forbidden)
      }
    }
  })
})
