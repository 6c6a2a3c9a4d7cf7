/**
 * The requests that the clients of a simulation make, and the check of their answers.
 *
 * @since 0.1.0
 */
import type * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import type { StateMachine, Target } from "../../services/StateMachine.ts"
import type { Draws } from "../Draws.ts"
import type { Outcome } from "../history/Outcome.ts"
import type { RecordedCall } from "../picture/Recording.ts"
import type { Violation } from "../rules/Violation.ts"
import type { Client } from "./Clients.ts"

/**
 * A request that must be answered. The run repeats it while it is not applied.
 *
 * @category models
 * @since 0.8.0
 */
export type Step = (client: Client) => Effect.Effect<Outcome<unknown>, Violation>

/**
 * The requests of one run, and their history.
 *
 * @category models
 * @since 0.1.0
 */
export interface Session {
  /** The state machine of every node. */
  readonly stateMachine: Layer.Layer<StateMachine>
  /**
   * The state machine of an earlier release, for a simulated rolling deployment. If there is one,
   * the cluster begins with it, and the nodes restart with `stateMachine` one by one while the
   * faults go on.
   */
  readonly earlierStateMachine?: Layer.Layer<StateMachine>
  /**
   * If true, the deployment is rolled back once before it is completed. At its end, the run waits
   * until the cluster has switched to the new version of the state machine.
   *
   * @internal
   */
  readonly rollsBack?: boolean
  /**
   * Returns a mistake that the workload has found in the user's program. The run reports this
   * mistake instead of the violation that the mistake has caused.
   *
   * @internal
   */
  readonly mistake?: () => Violation | undefined
  /**
   * Returns true for a command that the leader may answer without appending a log entry, as it does
   * for some commands of a SQL database.
   */
  readonly needsNoEntry?: (command: Uint8Array) => boolean
  /**
   * Waits until the workload's earlier requests, such as open SQL transactions, can no longer delay
   * new ones. The liveness check runs it before each request that must be answered in time.
   */
  readonly settle?: Effect.Effect<void>
  /**
   * Starts the workload's subscriptions, which last for the whole run. Returns an effect that waits
   * until the subscribers have caught up.
   */
  readonly subscribe?:
    | ((client: Target<unknown, unknown>) => Effect.Effect<Effect.Effect<void>, never, Scope.Scope>)
    | undefined
  /**
   * The requests that the run makes in order, before its clients and faults begin.
   *
   * @internal
   */
  readonly setup?: ReadonlyArray<Step>
  /**
   * If true, the commands may travel in packs, and most runs have a client that sends such packs.
   *
   * @internal
   */
  readonly allowsPacks?: boolean
  /** Makes one request for a client, a read or a write. */
  readonly request: (client: Client, isRead: boolean) => Effect.Effect<Outcome<unknown>>
  /**
   * Returns the contents of a state machine as text, read through its own `query`. Equal contents
   * give equal texts.
   */
  readonly contents: (machine: StateMachine["Service"]) => Effect.Effect<string>
  /**
   * Returns everything in the history that is impossible. Each finding is the name of a property, a
   * colon, and the evidence.
   */
  readonly findings: () => ReadonlyArray<string>
  readonly counts: () => { readonly done: number; readonly notApplied: number; readonly unknown: number }
  /** The history as JSON lines. */
  readonly history: () => string
  /** Returns the requests for the HTML picture of a run, including those without an answer yet. */
  readonly calls?: () => ReadonlyArray<RecordedCall>
}

/**
 * The clients of a simulation: the requests that they make in a run, and the check of the answers.
 *
 * **Example** (The store's clients, with a check of your own)
 *
 * ```ts
 * import { MachinesWorkload, type Workload } from "titan-raft/testing"
 *
 * const answered: Workload.Workload = {
 *   start: (options) => {
 *     const session = MachinesWorkload.workloadOf({}).start(options)
 *     const findings = () => session.counts().done === 0 ? ["Availability: no request was answered"] : session.findings()
 *     return { ...session, findings }
 *   }
 * }
 * ```
 *
 * @category models
 * @since 0.1.0
 */
export interface Workload {
  /**
   * `nowNs` returns the timestamp for the beginning or the end of a request, in nanoseconds. Each
   * result is higher than the one before. A server can reach the index of a command before it has
   * applied that command's pack. After the run, `completeUpTo` returns the index up to which such a
   * server had all commands.
   */
  readonly start: (
    options: { readonly draws: Draws; readonly nowNs: () => number; readonly completeUpTo?: (index: number) => number }
  ) => Session
}
