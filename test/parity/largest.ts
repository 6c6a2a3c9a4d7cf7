/** Scenarios of the limits that take many megabytes or keys to reach. */
import { Txn } from "../../src/promise.ts"
import { around, mib, outcome, type Scenario, text, times } from "./scenario.ts"

const scenarios: ReadonlyArray<Scenario> = [
  {
    claim: "a value has at most 8 MiB",
    run: async (titan) => [
      await outcome(titan.put("large", text(8 * mib))),
      await outcome(titan.put("large", text(8 * mib + 1))),
      (await titan.get("large"))?.value.length
    ],
    expected: ["ok", "Malformed Unencodable", 8 * mib]
  },
  {
    claim: "jobs and commands have at most about 8 MiB",
    run: async (titan) => [
      await around(8, (count) => titan.queue("large").add(text(count * 1_000_000))),
      await around(8, (count) => titan.machine("notes").propose({ text: text(count * 1_000_000) }))
    ],
    expected: times(2, () => ["ok", "TooLarge"])
  },
  {
    claim: "a row has 32 MiB",
    run: (titan) =>
      around(
        33,
        (count) => titan.database("shop").run("insert into notes (body) values (zeroblob(?))", [count * 1_000_000])
      ),
    expected: ["ok", "DatabaseError Limit"]
  },
  {
    claim: "the results of a transaction have 10 MiB",
    run: async (titan) => {
      await titan.put("result", text(1_000_000))
      return around(10, (count) => titan.txn(Txn.if().then(...times(count, () => Txn.get("result")))))
    },
    expected: ["ok", "Malformed Unencodable"]
  },
  {
    claim: "a transaction with a write covers 100,000 keys",
    run: async (titan) => {
      await Promise.all(times(1000, (at) => titan.put(`covered/${at}`, "")))
      const read = Txn.range("covered/", { sortBy: "createRevision", limit: 1 })
      return around(100, (count) => titan.txn(Txn.if().then(Txn.put("a", ""), ...times(count, () => read))))
    },
    expected: ["ok", "Malformed Unencodable"]
  },
  {
    claim: "the history has 64 MiB",
    run: async (titan) => {
      const { revision } = await titan.put("often", "")
      const afterWrites = async (count: number): Promise<string> => {
        for (let at = 0; at < count; at++) await titan.put("often", text(4 * mib))
        return outcome(titan.get("often", { revision }))
      }
      return [await afterWrites(10), await afterWrites(10)]
    },
    expected: ["ok", "Compacted"]
  },
  {
    claim: "a client has 100,000 waiting reads",
    run: async (titan) => {
      const outcomes = await Promise.all(times(100_001, () => outcome(titan.get("missing"))))
      return outcomes.filter((one) => one !== "ok")
    },
    expected: ["Overloaded"]
  }
]

const asLong = (one: Scenario): Scenario => ({ ...one, setup: "the largest values", isLong: true })

export const largest = scenarios.map(asLong)
