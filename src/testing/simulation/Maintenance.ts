/**
 * The hooks by which Titan's own simulations add an operator's rarer tasks to a run, such as
 * replacing a disk or upgrading Titan (`test/simulation/maintenance`). These tasks test nothing in
 * a user's state machine, so a user's simulation has none of them.
 */
import type * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type { StateMachine } from "../../services/StateMachine.ts"
import type { Observed } from "../rules/Observed.ts"
import type { Violation } from "../rules/Violation.ts"
import type { Options, TestCluster } from "../TestCluster.ts"
import type { Injector } from "./Faults.ts"
import type { Operator } from "./Operator.ts"

export interface Task {
  /**
   * The task's number. A rerun includes the task only if the option `keep` lists this number, just
   * as with a fault.
   */
  readonly number: number
  readonly atMs: number
  readonly kind: string
  /** A seed that decides which servers the task affects. */
  readonly luck: number
}

export interface Parts {
  readonly cluster: TestCluster
  readonly injector: Injector
  readonly operator: Operator
  readonly tell: (line: string) => void
}

/** Performs the tasks of one run. */
export interface Maintainer {
  /** Options that replace those of the run's cluster. */
  readonly options: Partial<Pick<Options, "stateMachine" | "transport">>
  /** Starts a node that is down. */
  readonly restart: (cluster: TestCluster, id: string) => ReturnType<TestCluster["restart"]>
  readonly observe: (observed: Observed) => void
  /**
   * Performs the tasks during the faults. When it ends, every server must be able to run again,
   * with the current version of the program.
   */
  readonly perform: (parts: Parts, tasks: ReadonlyArray<Task>) => Effect.Effect<void, Violation>
  /** Checks the cluster once it has recovered. */
  readonly check: (parts: Parts) => Effect.Effect<void, Violation>
}

export interface Maintenance {
  readonly tasks: ReadonlyArray<Task>
  /**
   * If true, the run uses `KeyValueWorkload` instead of its own workload. A run that mixes releases
   * of Titan needs that, because the single-key requests of `KeyValueWorkload` work at every
   * feature level.
   */
  readonly usesSingleKeys: boolean
  readonly start: (stateMachine: Layer.Layer<StateMachine>) => Maintainer
}
