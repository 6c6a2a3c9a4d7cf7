/** Describes the steps of a job for people. The dashboard bundles this module. */
import type { JobStep } from "./Job.ts"

const isWork = (kind: JobStep["kind"]): boolean => kind === "step" || kind === "transaction"

export const stateInWords = ({ isRetried, kind, state }: Pick<JobStep, "isRetried" | "kind" | "state">): string => {
  if (state === "failed" && isRetried === true) return "failed (retried)"
  return state === "waiting" && isWork(kind) ? "waiting to retry" : state
}

const namedMax = 5

/** Names the open waits, if there are any. Example: `message "paid", sleep "deadline"`. */
export const waitsInWords = (steps: ReadonlyArray<JobStep>): string | undefined => {
  const open = steps.filter(({ state }) => state === "waiting")
  if (open.length === 0) return undefined
  const named = open.slice(0, namedMax).map(({ kind, name }) =>
    `${isWork(kind) ? "the next attempt of" : kind} ${JSON.stringify(name)}`
  )
  return named.join(", ") + (open.length > namedMax ? ` and ${open.length - namedMax} more` : "")
}

/** Explains why `count` jobs were skipped when an operator retried all failed jobs. */
export const refusalsInWords = (count: number): string =>
  `${count === 1 ? "1 job stays" : `${count} jobs stay`} failed, because other steps have followed the failure; `
  + "restart or remove such jobs"
