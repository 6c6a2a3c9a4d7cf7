/** Tests how `titan inspect log` shows each kind of command. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { resolve } from "node:path"
import { describeCommand } from "../../../src/cli/data/LoggedCommand.ts"
import * as Jobs from "../../../src/features/queue/model/JobCodecs.ts"
import type { Action } from "../../../src/features/queue/model/JobCommands.ts"
import { encodeCommand, type Outcome, replies } from "../../../src/features/sql/model/Messages.ts"
import { newPage, PartWriter } from "../../../src/features/sql/pages/ChangedPages.ts"
import { codecs, type StoreCommand } from "../../../src/layers/kv/full-path/Messages.ts"
import type { Operation } from "../../../src/layers/kv/full-path/Operations.ts"
import * as NamedRequests from "../../../src/services/machine/encoding/NamedRequests.ts"
import * as Titan from "../titan.ts"

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

const described = (command: StoreCommand) => describeCommand(codecs.command.encode(command))

const transaction: Operation = {
  _tag: "Txn",
  compare: [{ keys: { from: bytes("a") }, is: "<", to: { _tag: "CreateRevision", revision: 7 } }],
  then: [{ _tag: "Put", key: Uint8Array.of(255), value: bytes("x\n"), lease: 5 }],
  else: [{ _tag: "Delete", keys: { from: bytes("b"), to: bytes("") }, previous: true }]
}

describe("titan inspect log", () => {
  const logs: Readonly<Record<string, ReadonlyArray<RegExp>>> = {
    "store-3": [
      / begin timeline "[0-9a-f]{16}"$/m,
      / compact up to revision \d+ \(session \d+, number 3\)$/m,
      / grant lease 7 for 86400000 ms in timeline /,
      / txn \{ put "leased" "value" lease=7 \} else \{ get "leased" \} in timeline /
    ],
    "owners-3": [/ OpenSession +\d+ +belongs to the token shop, expires after /],
    "queues-3": [/ queue "snapshot": Add jobs=\[\(id="delayed" /, / queue "log": Work worker=/],
    "machines-1": [/ open machine "orders" at level 0$/m, / machine "orders": 3 bytes \(session \d+, number 2\)$/m]
  }
  for (const [name, lines] of Object.entries(logs)) {
    it.live(`decodes every command of the data directory ${name}`, () =>
      Effect.gen(function*() {
        const { stdout } = yield* Titan.runHere([
          "inspect",
          "log",
          resolve(import.meta.dirname, "../../fixtures", name)
        ])
        for (const line of lines) assert.match(stdout, line)
        assert.notMatch(stdout, /\\u000|Command +\d+ +\d+ bytes/)
      }))
  }

  it("shows the conditions and both branches of a transaction", () => {
    const text =
      `txn if createRevision of "a" < 7 { put 0xff "x\\n" lease=5 } else { delete from "b" to the end previous=true }`
    assert.strictEqual(described({ _tag: "Write", operation: transaction }).text, text)
    assert.strictEqual(described({ _tag: "WriteAsEtcd", operation: transaction }).text, `${text} by etcd's rules`)
    assert.strictEqual(described({ _tag: "RevokeLease", lease: 5 }).text, "revoke lease 5")
  })

  it("prints keys as text and values in base64 with --json, beside the bytes of the command", () => {
    const command = { _tag: "Write", operation: transaction } as const
    assert.deepStrictEqual(described(command).json, {
      _tag: "Write",
      operation: {
        _tag: "Txn",
        compare: [{ keys: { from: "a" }, is: "<", to: { _tag: "CreateRevision", revision: 7 } }],
        then: [{ _tag: "Put", keyBase64: "/w==", value: "eAo=", lease: 5 }],
        else: [{ _tag: "Delete", keys: { from: "b", to: "" }, previous: true }]
      },
      bytes: Buffer.from(codecs.command.encode(command)).toString("base64")
    })
  })

  it("shows the statements of a database, with their values and their part of the store", () => {
    const statements = [
      { sql: "insert into t\nvalues (?, ?, ?, ?)", values: ["tea", 2n ** 60n, Uint8Array.of(1), null] },
      { sql: "delete from t where id = :id", values: [7], names: [":id"] }
    ]
    const command = encodeCommand(
      { _tag: "Write", work: { timeMs: 5, seed: bytes("s"), statements }, proof: { schema: 1, sqlite: 1 } },
      codecs.command.encode({ _tag: "Write", operation: { _tag: "Put", key: bytes("a"), value: bytes("b") } })
    )
    const { json, text } = describeCommand(NamedRequests.encode("sql.shop", command))
    assert.strictEqual(
      text,
      String.raw`database "shop": "insert into t\nvalues (?, ?, ?, ?)" ["tea", 1152921504606846976, 1 bytes, null]; ` +
        `"delete from t where id = :id" [:id=7] with put "a" "b"`
    )
    assert.deepNestedInclude(json, {
      database: "shop",
      "statements[0].values": ["tea", { integer: "1152921504606846976" }, { base64: "AQ==" }, null],
      "store.operation.key": "a"
    })
  })

  it("shows the pages of a database, and the failure of a write", () => {
    const describePart = (count: number, outcome?: Outcome) => {
      const out = new PartWriter()
      for (let number = 1; number <= count; number++) out.add(number, newPage())
      const part = out.take([], outcome && { reply: replies.encode(outcome) })
      const command = encodeCommand({ _tag: "Pages", base: { term: 1, serial: 1 }, serial: 2, part })
      return describeCommand(NamedRequests.encode("sql.shop", command))
    }
    assert.match(describePart(2).text, /^database "shop": 2 pages in \d+ bytes, continued$/)
    const results = [{ columns: [], rows: [], changes: 3, lastInsertRowid: 0 }]
    const { json, text } = describePart(1, { _tag: "Done", revision: 0, results })
    assert.match(text, /^database "shop": 1 page in \d+ bytes$/)
    assert.deepInclude(json, { _tag: "Pages", pages: 1, isLast: true, changes: [3] })
    const failure = { _tag: "Failed", reason: "Statement", code: 1, message: "no such table: t", position: 0 } as const
    assert.strictEqual(describePart(0, failure).text, `database "shop": failed write: "no such table: t"`)
    const both = [replies.encode({ _tag: "Done", revision: 0, results }), replies.encode(failure)]
    const group = describePart(1, { _tag: "Several", revision: 0, replies: both })
    assert.match(group.text, / for 2 writes, 1 failed$/)
    assert.deepInclude(group.json, { changes: [3], failures: ["no such table: t"] })
  })

  it("shows the messages, debounced jobs and schedules of a queue", () => {
    const textOf = (action: Action) =>
      describeCommand(Jobs.codecs.command.encode({ _tag: "Jobs", queue: "a", timeMs: 1, action })).text
    assert.deepStrictEqual([
      textOf({ _tag: "Send", id: "b", name: "go", message: bytes("1") }),
      textOf({ _tag: "Debounce", job: { id: "b", element: bytes("1"), ticket: bytes("{}") } }),
      textOf({ _tag: "Fire", schedules: [{ key: "b", revision: 1, isEarly: false, nextMs: 3 }] })
    ], [
      `queue "a": Send id="b" name="go" message="1"`,
      `queue "a": Debounce job=(id="b" element="1" ticket="{}")`,
      `queue "a": Fire schedules=[(key="b" revision=1 isEarly=false nextMs=3)]`
    ])
  })

  it("shows a command that it cannot decode as text or by its length", () => {
    assert.strictEqual(describeCommand(NamedRequests.encode("orders", bytes("add"))).text, `machine "orders": "add"`)
    assert.strictEqual(describeCommand(bytes("add")).text, `"add"`)
    assert.deepStrictEqual(describeCommand(Uint8Array.of(2, 0)), { json: { bytes: "AgA=" }, text: "2 bytes" })
    assert.strictEqual(describeCommand(Uint8Array.of(5, 9, 65)).text, "3 bytes")
    assert.strictEqual(describeCommand(bytes("add\t1\r\n")).text, String.raw`"add\t1\r\n"`)
  })

  it("escapes all control characters, which a terminal would obey", () => {
    const operation: Operation = { _tag: "Put", key: bytes("a\u001b\u009b2J"), value: bytes("\u007f") }
    const { json, text } = described({ _tag: "Write", operation })
    assert.strictEqual(text, String.raw`put "a\u001b\u009b2J" "\u007f"`)
    assert.nestedPropertyVal(json, "operation.key", "a\u001b\u009b2J")
  })
})
