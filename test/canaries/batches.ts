/** Runs canaries in batches that share a process, because its start takes longer than most. */
import * as Arrays from "effect/Array"
import * as Effect from "effect/Effect"
import { read } from "../imports.ts"
import { type Place, runNode } from "../verify/runNode.ts"
import type { Canary } from "./canaries.ts"
import * as StoredSeeds from "./storedSeeds.ts"
import { occurrences } from "./substitute.ts"
import { type Outcome, type Report, type Verdict, verdict } from "./verdict.ts"

export interface Row extends Verdict {
  readonly canary: Canary
  readonly seconds: number
}

/** Node frees no modules, so a process grows with each canary. */
const batchSizeMax = 40

const canaryMsMax = 900_000

const kindOf = (canary: Canary): string =>
  canary.caughtBy === "simulation" ? `simulation ${canary.clients?.split("/")[0]}` : canary.caughtBy

/** Puts canaries together that share their run without a bug: a seed, or the copies of a file. */
export const batchesOf = (canaries: ReadonlyArray<Canary>): ReadonlyArray<Arrays.NonEmptyReadonlyArray<Canary>> => {
  const seeds = StoredSeeds.all()
  const sorted = canaries.toSorted((a, b) => (seeds[b.id] ?? 0) - (seeds[a.id] ?? 0) || a.file.localeCompare(b.file))
  return Object.values(Arrays.groupBy(sorted, kindOf)).flatMap((group) => Arrays.chunksOf(group, batchSizeMax))
}

const inVitest = ["node_modules/vitest/vitest.mjs", "run", "--config", "test/canaries/vitest.config.ts"]

/** Calls `onOutcome` for each canary up to a crash or a timeout, and returns the later ones. */
const runProcess = Effect.fnUntraced(function*(
  batch: ReadonlyArray<Canary>,
  { env }: Pick<Place, "env">,
  onOutcome: (canary: Canary, outcome: Outcome, seconds: number) => void
) {
  const left = [...batch]
  let sinceMs = performance.now()
  const endNext = (outcome: Outcome): void => {
    const canary = left.shift()
    if (canary !== undefined) onOutcome(canary, outcome, Math.round((performance.now() - sinceMs) / 100) / 10)
    sinceMs = performance.now()
  }
  const ended = runNode(batch[0]?.caughtBy === "tests" ? inVitest : ["--no-warnings", "test/canaries/hunt.ts"], {
    // The cache would keep every copy of a module.
    env: { ...env, NODE_DISABLE_COMPILE_CACHE: "1", TITAN_CANARIES: batch.map(({ id }) => id).join(",") },
    onReport: (report: Report) => endNext({ _tag: "Reported", report })
  }).pipe(Effect.map(({ output }): Outcome => ({ _tag: "Crashed", detail: output.slice(-2000).trim() })))
  const timedOut = Effect.sleep(1000).pipe(
    Effect.repeat({ until: () => performance.now() - sinceMs > canaryMsMax }),
    Effect.as<Outcome>({ _tag: "TimedOut", afterMs: canaryMsMax })
  )
  endNext(yield* Effect.raceFirst(ended, timedOut))
  return left
})

/** Runs a batch of `batchesOf`, and stores the seeds that it has had to search. */
export const runBatch = Effect.fnUntraced(function*(
  batch: ReadonlyArray<Canary>,
  place: Pick<Place, "env">,
  onRow: (row: Row) => void
) {
  const judge = (canary: Canary, outcome: Outcome, seconds: number): void => {
    const row = { canary, seconds, ...verdict(canary, outcome) }
    const seed = outcome._tag === "Reported" ? outcome.report.seed : undefined
    if (row.isCaught && seed !== undefined) StoredSeeds.store(canary.id, seed)
    onRow(row)
  }
  let left: Array<Canary> = []
  for (const canary of batch) {
    const count = occurrences(canary, read(canary.file))
    if (count === 1) left.push(canary)
    else judge(canary, { _tag: "Stale", occurrences: count }, 0)
  }
  // Another bug may have damaged the shared process, so only a run alone can miss a canary.
  const alone: Array<Canary> = []
  while (left.length > 1) {
    left = yield* runProcess(left, place, (canary, outcome, seconds) => {
      if (verdict(canary, outcome).isCaught) judge(canary, outcome, seconds)
      else alone.push(canary)
    })
  }
  for (const canary of [...alone, ...left]) yield* runProcess([canary], place, judge)
})

export const rowText = ({ canary, found, isCaught, needed, seconds }: Row): string =>
  [
    `${isCaught ? "caught" : "MISSED"}  ${canary.rule.padEnd(8)} ${canary.id.padEnd(9)} ${canary.bug}`,
    `${" ".repeat(27)}${canary.caughtBy}: ${found} [${needed === "" ? "" : `${needed}, `}${seconds.toFixed(1)} s]`
  ].join("\n")
