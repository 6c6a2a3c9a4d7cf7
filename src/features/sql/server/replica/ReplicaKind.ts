/**
 * The interface of both kinds of replica of a SQL database: `PageReplica`, whose log carries
 * changed pages, and the legacy `StatementReplica`, whose log carries SQL statements.
 */
import type * as Deferred from "effect/Deferred"
import type * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Latch from "effect/Latch"
import type * as Stream from "effect/Stream"
import type { NodeAccess } from "../../../../services/machine/interface/EarlyWork.ts"
import type { ApplyToStore, Committed } from "../../../../services/StateMachine.ts"
import type { Head } from "../../engine/Reader.ts"
import type { PageLedger } from "../../pages/PageLedger.ts"
import type { Source } from "./Watches.ts"

export interface Parts {
  readonly path: string
  readonly isInThread: boolean
  readonly node: Deferred.Deferred<NodeAccess>
  /** Open while the file can be read. */
  readonly present: Latch.Latch
  /** See `StateMachine.halted`. */
  readonly halted: Deferred.Deferred<never>
  readonly stopReaders: Effect.Effect<void>
  /** Runs work in the background, and interrupts it when the state machine closes. */
  readonly fork: (work: Effect.Effect<unknown>) => Fiber.Fiber<unknown>
}

export interface ReplicaKind {
  readonly _tag: "Pages" | "Statements"
  readonly ledger: Readonly<Pick<PageLedger, "revision" | "usedBytes" | "isShared">>
  readonly history: Source
  /** The reason why the file can't be written or read. */
  readonly problem: string | undefined
  /** True after `open` or `restore`. */
  readonly isOpen: boolean
  /** See `StateMachine.patienceMs`. */
  readonly patienceMs: number
  /** Opens the file when there is no snapshot to restore. The node then applies the whole log. */
  readonly open: Effect.Effect<void>
  apply(commands: ReadonlyArray<Committed>, store?: ApplyToStore): Effect.Effect<ReadonlyArray<Uint8Array>>
  /** Lets readers see all applied commands. Returns `undefined` if that is not possible at once. */
  show(): Head | undefined
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>>
  /**
   * Releases the file after `snapshot`, in case the caller never runs the returned stream.
   * Otherwise checkpoints would stay blocked.
   */
  readonly endSnapshot: Effect.Effect<void>
  restore<E>(content: Stream.Stream<Uint8Array, E>): Effect.Effect<void, E>
  readonly close: Effect.Effect<void>
}

export const cannotWrite =
  "cannot write a database, and tries again until it can: check the free space, the disk, and the rights to the file"

/** The pause after an error of the disk. */
export const pauseMs = 1000
/** While an operation keeps failing, its error is logged once in this many attempts. */
export const attemptsPerLine = 60
