/**
 * The list of canaries. Each one puts back a bug that a real implementation had or could have, by a
 * text replacement in one source file when it is loaded. Some check must then fail, because a check
 * that still passes when a rule is broken protects nothing.
 *
 * `npm run canaries` runs them all. `substitute.ts` inserts the bugs, `hunt.ts` runs the checks,
 * and `verdict.ts` judges the results.
 */
import { canaries as access } from "./canaries-access.ts"
import { canaries as answers } from "./canaries-answers.ts"
import { canaries as beginning } from "./canaries-beginning.ts"
import { canaries as compaction } from "./canaries-compaction.ts"
import { canaries as connections } from "./canaries-connections.ts"
import { canaries as coordination } from "./canaries-coordination.ts"
import { canaries as damage } from "./canaries-damage.ts"
import { canaries as databases } from "./canaries-databases.ts"
import { canaries as deliveries } from "./canaries-deliveries.ts"
import { canaries as driver } from "./canaries-driver.ts"
import { canaries as edges } from "./canaries-edges.ts"
import { canaries as edits } from "./canaries-edits.ts"
import { canaries as expiry } from "./canaries-expiry.ts"
import { canaries as input } from "./canaries-input.ts"
import { canaries as joining } from "./canaries-joining.ts"
import { canaries as joint } from "./canaries-joint.ts"
import { canaries as leadership } from "./canaries-leadership.ts"
import { canaries as leases } from "./canaries-leases.ts"
import { canaries as levels } from "./canaries-levels.ts"
import { canaries as limits } from "./canaries-limits.ts"
import { canaries as locks } from "./canaries-locks.ts"
import { canaries as log } from "./canaries-log.ts"
import { canaries as machines } from "./canaries-machines.ts"
import { canaries as membership } from "./canaries-membership.ts"
import { inModel } from "./canaries-model.ts"
import { canaries as packs } from "./canaries-packs.ts"
import { canaries as pages } from "./canaries-pages.ts"
import { canaries as programs } from "./canaries-programs.ts"
import { canaries as progress } from "./canaries-progress.ts"
import { canaries as queues } from "./canaries-queues.ts"
import { canaries as reads } from "./canaries-reads.ts"
import { canaries as removal } from "./canaries-removal.ts"
import { canaries as rivals } from "./canaries-rivals.ts"
import { canaries as sessions } from "./canaries-sessions.ts"
import { canaries as snapshots } from "./canaries-snapshots.ts"
import { canaries as steady } from "./canaries-steady.ts"
import { canaries as steps } from "./canaries-steps.ts"
import { canaries as store } from "./canaries-store.ts"
import { canaries as timelines } from "./canaries-timelines.ts"
import { canaries as timers } from "./canaries-timers.ts"
import { canaries as transfer } from "./canaries-transfer.ts"
import { canaries as votes } from "./canaries-votes.ts"

interface Substitution {
  readonly id: string
  /**
   * A rule from the table in docs/PROOF.md. `canaries-driver.ts`, `-connections`, `-limits` and
   * `-access` use D1 to D5 and names for the guarantees of the driver.
   */
  readonly rule: string
  /** A description of the wrong behavior. */
  readonly bug: string
  readonly file: string
  /** Occurs exactly once in `file`. */
  readonly find: string
  readonly replace: string
}

/** The check that must fail. `property` matches the name of the violated property. */
export type Check =
  /**
   * Seeded runs of the real driver. Its clients use single keys, the coordination store, machines
   * or a database beside it, or a feature of `test/simulation/programs`: `programs/locks`, or
   * `programs/locks/WallClock` for runs with one kind of faults. With `joint`, the operator mostly
   * moves several voters at once. With `deaths`, the leader replaces servers that die.
   */
  | {
    readonly caughtBy: "simulation"
    readonly property: RegExp
    readonly clients?:
      | "coordination"
      | "machines"
      | "holds"
      | "payments"
      | "databases"
      | "joint"
      | "deaths"
      | `programs/${string}`
  }
  /** Breadth-first search of a small cluster within a named bound. */
  | { readonly caughtBy: "model"; readonly property: RegExp; readonly bound: string }
  /**
   * Directed tests, for bugs in costs, defaults and errors, which no search can recognize.
   * `property` matches the title of a failing test.
   */
  | { readonly caughtBy: "tests"; readonly property: RegExp; readonly tests: ReadonlyArray<string> }

export type Canary = Substitution & Check

const single: ReadonlyArray<Canary> = [
  ...votes,
  ...answers,
  ...timers,
  ...rivals,
  ...log,
  ...progress,
  ...beginning,
  ...compaction,
  ...connections,
  ...coordination,
  ...input,
  ...levels,
  ...limits,
  ...locks,
  ...damage,
  ...reads,
  ...leases,
  ...programs,
  ...queues,
  ...steps,
  ...driver,
  ...snapshots,
  ...pages,
  ...steady,
  ...store,
  ...timelines,
  ...transfer,
  ...membership,
  ...joining,
  ...joint,
  ...removal,
  ...leadership,
  ...sessions,
  ...expiry,
  ...access,
  ...machines,
  ...deliveries,
  ...edits,
  ...databases,
  ...packs,
  ...edges
]

export const canaries: ReadonlyArray<Canary> = [...single, ...inModel(single)]

/**
 * A control without a bug, used only if `--only` names it. A run that reports it as caught proves
 * nothing.
 */
export const innocent: Canary = {
  id: "innocent",
  rule: "none",
  bug: "none: only a comment changes",
  file: "src/domain/Quorum.ts",
  find: "let granted = 0",
  replace: "let granted = 0 // Nothing is broken.",
  caughtBy: "tests",
  tests: ["test/domain/Quorum.test.ts"],
  property: /./
}

export const byId = (id: string): Canary | undefined => [...canaries, innocent].find((canary) => canary.id === id)

/** Returns the canaries that `batches.ts` has given to this process. */
export const ofBatch = (): ReadonlyArray<Canary> =>
  (process.env["TITAN_CANARIES"] ?? "").split(",").flatMap((id) => byId(id) ?? [])

/** Returns the module that runs the simulation with these clients. */
export const huntOf = (clients = ""): string =>
  clients.startsWith("programs/")
    ? "test/simulation/programs/hunt.ts"
    : `test/simulation/${clients === "databases" ? "databaseHunt" : "hunt"}.ts`
