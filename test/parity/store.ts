/** Scenarios of keys, transactions, watches and leases. */
import { Txn } from "../../src/promise.ts"
import { around, mib, outcome, type Scenario, take, text, times } from "./scenario.ts"

export const store: ReadonlyArray<Scenario> = [
  {
    claim: "a write obeys its condition",
    run: async (titan) => {
      const { revision } = await titan.put("a", "1")
      await titan.put("a", "2", { ifRevision: revision })
      return [
        await outcome(titan.put("a", "3", { ifRevision: revision })),
        (await titan.get("a"))?.text(),
        (await titan.delete("a")).deleted
      ]
    },
    expected: ["RevisionMismatch", "2", true]
  },
  {
    claim: "a program shares no bytes with the store",
    run: async (titan) => {
      const bytes = new Uint8Array(100_000).fill(1)
      await titan.put("bytes", bytes)
      bytes.fill(2)
      for (const consistency of ["linearizable", "stale"] as const) {
        const found = await titan.get("bytes", { consistency })
        found?.value.fill(3)
      }
      return (await titan.get("bytes"))?.value[0]
    },
    expected: 1
  },
  {
    claim: "a key has 4096 bytes",
    run: (titan) => around(4096, (size) => titan.put(text(size), "")),
    expected: ["ok", "Malformed Unencodable"]
  },
  {
    claim: "the longest key takes a value of 1 MiB",
    run: async (
      titan
    ) => [await outcome(titan.put(text(4096), text(mib))), await outcome(titan.put(text(4096), text(mib + 256)))],
    expected: ["ok", "TooLarge"]
  },
  {
    claim: "an error names the limit of a command",
    run: (titan) => titan.put("large", text(2 * mib)).catch((error) => error.limitBytes),
    expected: mib + 4352
  },
  {
    claim: "a list ends at 1000 items",
    run: async (titan) => {
      await Promise.all(
        times(11, (part) => titan.txn(Txn.if().then(...times(91, (at) => Txn.put(`item/${part}/${at}`, "")))))
      )
      const { items, more } = await titan.list("item/", { limit: 1001 })
      return [items.length, more]
    },
    expected: [1000, true]
  },
  {
    claim: "a list ends at 4 MiB",
    run: async (titan) => {
      for (const key of times(5, (at) => `page/${at}`)) await titan.put(key, text(1_000_000))
      const { items, more } = await titan.list("page/")
      return [items.length, more]
    },
    expected: [4, true]
  },
  {
    claim: "a transaction chooses its branch",
    run: async (titan) => {
      const claim = Txn.if(Txn.isMissing("seat")).then(Txn.put("seat", "Ada"))
      return [(await titan.txn(claim)).succeeded, (await titan.txn(claim)).succeeded]
    },
    expected: [true, false]
  },
  {
    claim: "a transaction has 128 operations",
    run: (titan) =>
      around(128, (count) => titan.txn(Txn.if().then(...times(count, (at) => Txn.put(`many/${at}`, ""))))),
    expected: ["ok", "Malformed Unencodable"]
  },
  {
    claim: "the values of a transaction count together",
    run: (titan) =>
      around(1, (count) => titan.txn(Txn.if().then(...times(count, (at) => Txn.put(`sum/${at}`, text(600_000)))))),
    expected: ["ok", "TooLarge"]
  },
  {
    claim: "history ends at both sides",
    run: async (titan) => {
      const { revision } = await titan.put("old", "1")
      await titan.put("old", "2")
      const before = await titan.get("old", { revision })
      await titan.compact()
      return [
        before?.text(),
        await outcome(titan.get("old", { revision })),
        await outcome(titan.get("old", { revision: revision + 1000 }))
      ]
    },
    expected: ["1", "Compacted", "FutureRevision"]
  },
  {
    claim: "a watch sees a key end with its lease",
    run: async (titan) => {
      const changes = titan.watch("leased/")
      const lease = await titan.leases.grant({ ttl: "1h" })
      await titan.put("leased/a", "1", { lease })
      await titan.leases.revoke(lease)
      return [(await take(2, changes)).map(({ type }) => type), await outcome(titan.put("leased/a", "1", { lease }))]
    },
    expected: [["put", "delete"], "LeaseNotFound"]
  },
  {
    claim: "the id of a lease is unique",
    run: async (titan) => {
      const { id } = await titan.leases.grant({ ttl: "1h" })
      return outcome(titan.leases.grant({ ttl: "1h", id }))
    },
    expected: "LeaseExists"
  },
  {
    claim: "valueBytesMax limits commands",
    setup: "limits of its own",
    run: (titan) => titan.put("large", text(100_000)).catch((error) => error.limitBytes),
    expected: 65_536 + 4352
  },
  {
    claim: "a quota limits its part",
    setup: "limits of its own",
    run: (titan) => around(1, (at) => titan.put(`small/${at}`, text(600))),
    expected: ["ok", "DiskFull"]
  },
  {
    claim: "historyBytesMax ends the history",
    setup: "limits of its own",
    run: async (titan) => {
      const { revision } = await titan.put("often", "")
      for (const value of times(12, () => text(20_000))) await titan.put("often", value)
      return outcome(titan.get("often", { revision }))
    },
    expected: "Compacted"
  },
  {
    claim: "storeBytesMax limits the store",
    setup: "limits of its own",
    run: async (titan) => {
      const outcomes = new Set<string>()
      for (const key of times(20, (at) => `full/${at}`)) outcomes.add(await outcome(titan.put(key, text(60_000))))
      await titan.deleteRange("full/")
      return [...outcomes]
    },
    expected: ["ok", "DiskFull"]
  },
  {
    claim: "waitingMax limits the writes of a client",
    setup: "a client with a short queue",
    run: (titan) => Promise.all(times(3, () => outcome(titan.put("a", "")))),
    expected: ["ok", "ok", "Overloaded"]
  }
]
