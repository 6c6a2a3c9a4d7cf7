/** The part of a state machine that lets servers compare their states. */
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import { unnamed } from "../../status/StateComparison.ts"

/**
 * A copy of a state that has only the values that are set. Two servers can compare such copies even
 * if one server's schema has additional optional fields.
 */
export interface PresentValues {
  /**
   * A summary of the state's schema. It shows whether another server's schema would give the same
   * `content` for the same state (`state/StateOutline.ts`).
   */
  readonly outline: Readonly<Record<string, string>>
  /**
   * The bytes to hash. The stream dies if the state has a value that its schema refuses, because
   * another server's schema may accept that value and write other bytes for it.
   */
  readonly content: Stream.Stream<Uint8Array>
}

/**
 * Lets a restarted server check that replaying its log gives the same results and state as before,
 * even if the schema of the commands has changed.
 */
export interface ReplayHashing {
  /** A checksum of the results of successful commands. The texts of errors don't affect it. */
  readonly results: { readonly value: number }
  readonly resultLayout: string
  /** Copies the state as a snapshot keeps it, but with sorted keys and without the timers. */
  readonly capture: Effect.Effect<Stream.Stream<Uint8Array>>
  readonly stateLayout: string
  /** A reason why the same program may compute other checksums in another process. */
  readonly instability?: string | undefined
}

/**
 * Gives a node the bytes of a state. The node hashes them, and compares the hash with those of the
 * other servers.
 *
 * **Gotchas**
 *
 * Equal states must give equal bytes, also after a restart from a snapshot. Otherwise a healthy
 * server stops serving. So leave out caches and local settings.
 *
 * @category models
 * @since 0.3.0
 */
export interface StateHashing {
  /** Only servers with the same version are compared. Change it when the encoding changes. */
  readonly version: string
  /**
   * Returns the bytes to hash. The rules for a state machine's `snapshot` apply here too, and both
   * may be the same effect. How the bytes are split into chunks doesn't affect the hash.
   */
  readonly capture: Effect.Effect<Stream.Stream<Uint8Array>>
  /**
   * Like `capture`, but with sorted keys. Restoring a snapshot in an old encoding can
   * change the order of keys, so healthy servers may differ in that order.
   *
   * @internal
   */
  readonly captureSorted?: Effect.Effect<Stream.Stream<Uint8Array>>
  /**
   * Like `capture`, for a comparison with servers that have another `version`.
   *
   * @internal
   */
  readonly capturePresent?: Effect.Effect<PresentValues | undefined>
  /**
   * Returns false below the feature level from which states are compared.
   *
   * @internal
   */
  readonly isReady?: () => boolean
  /**
   * Returns `undefined` below the feature level from which replays are checked.
   *
   * @internal
   */
  readonly replay?: () => ReplayHashing | undefined
  /**
   * The name of the machine in reports.
   *
   * @internal
   */
  readonly name?: string
  /**
   * Returns the hashing of the other state machines that run on the same node, by name.
   *
   * @internal
   */
  readonly others?: () => ReadonlyMap<string, StateHashing>
}

/** Returns the machines that can be compared now, by name. */
export const comparable = (hashing: StateHashing | undefined): ReadonlyMap<string, StateHashing> =>
  hashing === undefined || hashing.isReady?.() === false
    ? new Map()
    : new Map([[hashing.name ?? unnamed, hashing], ...hashing.others?.() ?? []])
