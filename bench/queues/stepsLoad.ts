/**
 * A process that starts jobs of five steps and runs them. Its argument says where they are stored,
 * as JSON.
 */
import * as Effect from "effect/Effect"
import { connect } from "titan-raft/promise"
import * as Rounds from "../harness/rounds.ts"
import * as Dbos from "./dbos/workflow.ts"

export type Place = { readonly endpoints: ReadonlyArray<string> } | { readonly postgres: string }

/**
 * With `add`, the next job is added when the work of one has returned. With `run`, the caller first
 * gets the stored result from the servers. DBOS returns the result within its process in both.
 */
export interface Round extends Rounds.Timing {
  readonly call: "add" | "run"
}

type Start = (first: number, call: Round["call"]) => Promise<number>

const steps = 5

const onTitan = (endpoints: ReadonlyArray<string>): Start => {
  const jobs = connect({ endpoints, deadlineMs: 20_000 }).queue<number, number>("bench", { keep: "1 hour" })
  const waiting = new Map<number, (sum: number) => void>()
  void jobs.workflow(async (first, job) => {
    let sum = first
    for (let i = 0; i < steps; i++) sum = await job.step(`step ${i}`, async () => sum + 1)
    waiting.get(first)?.(sum)
    waiting.delete(first)
    return sum
  }, { concurrency: 64 })
  return (first, call) =>
    call === "run" ? jobs.run(first) : new Promise((resolve, reject) => {
      waiting.set(first, resolve)
      jobs.add(first).catch(reject)
    })
}

const place: Place = JSON.parse(process.argv[2] ?? "")
const start: Start = "postgres" in place ? await Dbos.make(place.postgres, steps) : onTitan(place.endpoints)

let count = 0

const checked = async ({ call }: Round): Promise<void> => {
  const first = count++
  const sum = await start(first, call)
  if (sum !== first + steps) throw new Error(`job ${first} has returned ${sum}`)
}

await Effect.runPromise(
  Rounds.answer((round: Round) => Rounds.measure(round, () => Effect.promise(() => checked(round))))
)
