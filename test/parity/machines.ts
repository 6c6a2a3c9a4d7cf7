/** Scenarios of a program's own state machines. */
import { around, mib, outcome, type Scenario, take, text } from "./scenario.ts"

export const machines: ReadonlyArray<Scenario> = [
  {
    claim: "a command has about 1 MiB",
    run: (titan) => around(1, (count) => titan.machine("notes").propose({ text: text(count * mib) })),
    expected: ["ok", "TooLarge"]
  },
  {
    claim: "a machine beside the store keeps the order of its initial state",
    run: (titan) => titan.machine("notes").read(),
    expected: ["zebra", "ant"]
  },
  {
    claim: "a query may be longer than a command",
    run: (titan) => outcome(titan.machine("notes").read(text(2 * mib))),
    expected: "ok"
  },
  {
    claim: "an answer may be longer than a command",
    run: async (titan) => String(await titan.machine("notes").read(2 * mib)).length,
    expected: 2 * mib
  },
  {
    claim: "a query to another process has 32 MiB",
    except: { serve: "ok" },
    run: (titan) => outcome(titan.machine("notes").read(text(32 * mib))),
    expected: "RangeError"
  },
  {
    claim: "a timer emits an event",
    run: async (titan) => {
      const notes = titan.machine("notes")
      const events = notes.events()
      await notes.propose({ inMs: 20 })
      // Simulated time passes while a call waits.
      await outcome(titan.barrier("pause", 2, { wait: 200 }))
      return (await take(1, events)).flatMap((emitted) => emitted.events)
    },
    expected: ["xxx"]
  },
  {
    claim: "the events of a command have 1 MiB",
    run: (titan) => around(1, (count) => titan.machine("notes").propose({ eventBytes: count * 1_000_000 })),
    expected: ["ok", "Malformed Failed"]
  },
  {
    claim: "a refused command has its reason",
    run: async (
      titan
    ) => [
      await outcome(titan.machine("notes").propose({ throws: true })),
      await outcome(titan.machine("notes").propose(new Date(0))),
      await outcome(titan.machine("other").propose(1))
    ],
    expected: ["Malformed Failed", "Malformed Unencodable", "Malformed TooNew"]
  }
]
