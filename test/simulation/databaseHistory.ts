/** Compares what the clients and servers of a database have seen with one plain SQLite. */
import { Buffer } from "node:buffer"
import { isDeepStrictEqual } from "node:util"
import { orUndefined, replies } from "../../src/layers/sql/model/Messages.ts"
import type { Committed } from "../../src/services/StateMachine.ts"
import type { Outcome } from "../../src/testing/history/Outcome.ts"
import { allEvents, Plain, reads, type Row, setUp, type Write } from "./databaseModel.ts"

interface Span {
  readonly callNs: number
  readonly returnNs: number
}

/** A write's value is `undefined` if a constraint or a condition has refused it. */
export type Ended = Span & { readonly write: Write; readonly outcome: Outcome<Row | undefined> }

/** `n` is the number of the last event that a request has seen, or made. */
type Seen = Span & { readonly n: number; readonly isWrite: boolean }

const text = (value: unknown): string => JSON.stringify(value) ?? "nothing"

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex")

/** Returns the requests that have missed an event which was known before their call. */
const staleOnes = (all: ReadonlyArray<Seen>): ReadonlyArray<string> => {
  const moments = all.flatMap((seen) => [{ seen, ns: seen.callNs }, { seen, ns: seen.returnNs }])
  let known = 0
  return moments.toSorted((a, b) => a.ns - b.ns).flatMap(({ ns, seen: { isWrite, n, returnNs } }) => {
    if (ns === returnNs) known = Math.max(known, n)
    else if (n < known + Number(isWrite)) {
      return [`Linearizability: a request at ${ns} ns has event ${n}, after ${known}`]
    }
    return []
  })
}

export class DatabaseHistory {
  readonly writes: Array<Ended> = []
  readonly reads: Array<Span & { readonly row: Row; readonly isStale: boolean }> = []
  readonly problems: Array<string> = []
  /** The events, balances and keys that a server had last. */
  last: unknown
  readonly #sent = new Map<string, Write>()
  readonly #applied = new Map<number, { readonly command: string; readonly reply: Uint8Array }>()

  sent(command: Uint8Array, write: Write): void {
    this.#sent.set(hex(command), write)
  }

  applied({ command, index }: Committed, reply: Uint8Array): void {
    const first = this.#applied.get(index)
    if (first === undefined) this.#applied.set(index, { command: hex(command), reply: reply.slice() })
    else if (Buffer.compare(first.reply, reply) !== 0) {
      this.problems.push(`Equal servers: entry ${index} has two replies`)
    }
  }

  /** Runs the committed writes. Returns their results, and the balances after each event. */
  #replay(plain: Plain, findings: Array<string>) {
    const results = new Map<Write, { readonly row: Row; readonly n: number }>()
    const balances = new Map<unknown, unknown>()
    for (const [index, { command, reply }] of [...this.#applied].toSorted(([a], [b]) => a - b)) {
      const write = this.#sent.get(command)
      const outcome = write?.kind === "store" ? "Done" : orUndefined(() => replies.decode(reply))?._tag
      // A leader with the earlier program appends commands that no server can read.
      if (write === undefined || outcome === undefined || outcome === "Conflict") continue
      const row = plain.run(write.program)
      if ((row !== undefined) !== (outcome === "Done")) {
        findings.push(`One SQLite: entry ${index} (${write.tag}) has the reply ${outcome}, instead of ${text(row)}`)
      }
      if (row === undefined || write.kind === "store") continue
      if (results.has(write) && write !== setUp) findings.push(`Exactly once: entry ${index} repeats ${write.tag}`)
      const state = plain.get(reads[0])
      results.set(write, { row, n: Number(state["n"]) })
      balances.set(state["n"], state["balances"])
    }
    return { results, balances }
  }

  findings(): ReadonlyArray<string> {
    const [plain, findings, seen] = [new Plain(), [...this.problems], new Array<Seen>()]
    const { balances, results } = this.#replay(plain, findings)
    for (const { outcome, write, ...span } of this.writes) {
      if (outcome._tag === "Unknown" || write.kind === "store" || write === setUp) continue
      const [told, real] = [outcome._tag === "Done" ? outcome.value : undefined, results.get(write)]
      if ((told === undefined) !== (real === undefined)) {
        findings.push(`Exactly once: the client of ${write.tag} got ${text(told)}, and the log has ${text(real)}`)
      } else if (write.kind !== "migration" && !isDeepStrictEqual(told, real?.row)) {
        findings.push(`Serializability: ${write.tag} got ${text(told)}, and alone gets ${text(real?.row)}`)
      }
      if (real !== undefined) seen.push({ ...span, n: real.n, isWrite: true })
    }
    for (const { isStale, row, ...span } of this.reads) {
      const real = balances.get(row["n"])
      if (row["balances"] !== real) findings.push(`One SQLite: a read got ${text(row)}, instead of ${text(real)}`)
      if (!isStale) seen.push({ ...span, n: Number(row["n"]), isWrite: false })
    }
    const real = [plain.get(allEvents), plain.get(reads[0]), Object.fromEntries(plain.keys)]
    if (!isDeepStrictEqual(this.last, real)) {
      findings.push(`One SQLite: the servers end with ${text(this.last)}, instead of ${text(real)}`)
    }
    plain.close()
    return [...findings, ...staleOnes(seen)]
  }
}
