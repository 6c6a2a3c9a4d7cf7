/** The history of a job, as rows of `titan queue get`. */
import type { JobStep } from "../../features/queue/model/Job.ts"
import { stateInWords, waitsInWords } from "../../features/queue/model/JobStepWords.ts"
import * as Shown from "../store/KeyFormatting.ts"
import * as Table from "../text/Table.ts"

/** A row shows at most this many characters of a step's error. `--json` prints the whole error. */
const errorMax = 200

const outcomeOf = ({ error, result }: JobStep): string => {
  if (error === undefined) return Shown.value(new TextEncoder().encode(JSON.stringify(result) ?? ""))
  const text = `${error.name}: ${error.message}`
  return Shown.text(text.length > errorMax ? `${text.slice(0, errorMax).toWellFormed()}…` : text)
}

const cellsOf = (step: JobStep): ReadonlyArray<string> => {
  const { at, kind, name, state } = step
  const time = at === undefined ? "" : ` ${state === "waiting" ? "until" : "at"} ${at.toISOString()}`
  return [Shown.text(name), kind, stateInWords(step) + time, outcomeOf(step)]
}

/** Returns a row for each step and, if the job is waiting, a last row that says for what. */
export const stepRows = (steps: ReadonlyArray<JobStep> = []): ReadonlyArray<ReadonlyArray<string>> => {
  if (steps.length === 0) return []
  const rows = Table.format(steps.map(cellsOf)).split("\n").map((line, i) => [i === 0 ? "steps" : "", line])
  const waits = waitsInWords(steps)
  return waits === undefined ? rows : [...rows, ["waits", `for ${Shown.text(waits)}`]]
}
