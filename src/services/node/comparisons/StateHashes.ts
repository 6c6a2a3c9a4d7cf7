/**
 * Hashes copies of the machines' states, and measures the time that this takes. It yields
 * regularly, so that the server keeps working meanwhile.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { comparable, type PresentValues, type StateHashing } from "../../machine/interface/StateHashing.ts"
import * as Background from "../../scheduling/Background.ts"
import type { MachineHash } from "./ComparisonVerdict.ts"

export interface Hashed {
  readonly hashes: ReadonlyArray<MachineHash>
  /** The cost of hashing in milliseconds. It determines the pause before the next comparison. */
  readonly costMs: number
}

/**
 * Stands in for the result if hashing was stopped for lack of memory. The pause after hashing is
 * 200 times its cost, so this made-up cost delays the next attempt by a minute.
 */
export const stopped: Hashed = { hashes: [], costMs: 300 }

export interface Copy {
  readonly machine: string
  readonly version: string
  readonly exact: Stream.Stream<Uint8Array>
  readonly sorted: Stream.Stream<Uint8Array> | undefined
  readonly present?: PresentValues | undefined
}

const sliceBytes = 256 << 10

/**
 * The cost of hashing is estimated from its bytes at this rate, so that it also causes pauses in
 * simulations, where hashing takes no time. The store is hashed about this fast.
 */
const bytesPerMs = 200_000

/**
 * If hashing takes longer than `bytesPerMs` predicts, as with a slow schema, the measured time
 * counts as the cost, but only up to this multiple of the prediction. Without the limit, a process
 * that was paused while it hashed would postpone comparisons for hours.
 */
const slownessMax = 100

/**
 * Loads `node:crypto` only when it is needed. Files under `services/` must not import Node's
 * modules, because these files are also bundled for other platforms.
 */
const newHash = () => process.getBuiltinModule("node:crypto").createHash("sha256")

export const digestOf = (text: string): string => newHash().update(text).digest("base64url")

/**
 * Returns `undefined` if `work` throws. It guards the extra hash by which servers with different
 * schemas are compared (`PresentValues`). The server then still reports its ordinary hash, and is
 * compared only with servers that have the same schemas.
 */
const orAbstain = <A>(work: Effect.Effect<A>): Effect.Effect<A | undefined> =>
  Effect.catchDefect(work, () => Effect.undefined)

export class StateHashes {
  readonly #now: () => number
  readonly #lastApplied: () => number
  readonly #failing = new Set<string>()
  #bytes = 0
  /** The measured time of all hashing. */
  spentMs = 0

  /**
   * Hashing watches `lastApplied`. While that index rises, the server is busy with commands, and
   * hashing slows down.
   */
  constructor(now: () => number, lastApplied: () => number = () => 0) {
    this.#lastApplied = lastApplied
    this.#now = now
  }

  /**
   * Copies the states for hashing. It must run in the apply loop, so that no command changes them
   * meanwhile. `mixed` names the machines whose schemas differ between servers.
   */
  capture(
    hashing: StateHashing | undefined,
    isThorough: boolean,
    mixed: ReadonlyArray<string> = []
  ): Effect.Effect<ReadonlyArray<Copy>> {
    return Effect.gen({ self: this }, function*() {
      const beganMs = this.#now()
      const copies: Array<Copy> = []
      const safely = Effect.catchDefect((defect) => Effect.succeed(Stream.die(defect)))
      for (const [machine, { capture, capturePresent, captureSorted, version }] of comparable(hashing)) {
        const sorted = isThorough && captureSorted !== undefined ? yield* safely(captureSorted) : undefined
        const present = mixed.includes(machine) && capturePresent !== undefined
          ? yield* orAbstain(capturePresent)
          : undefined
        copies.push({ machine, version, exact: yield* safely(capture), sorted, present })
      }
      this.spentMs += this.#now() - beganMs
      return copies
    })
  }

  /** Hashes the copies. A machine that can't write its state is left out of the result. */
  hash(copies: ReadonlyArray<Copy>): Effect.Effect<Hashed> {
    return Effect.gen({ self: this }, function*() {
      const bytesBefore = this.#bytes
      const msBefore = this.spentMs
      const hashes = yield* Background.run(Effect.forEach(copies, (copy) => this.#hashCopy(copy)), {
        now: this.#now,
        progress: this.#lastApplied,
        onSlice: (ms) => this.spentMs += ms
      })
      const countedMs = (this.#bytes - bytesBefore) / bytesPerMs
      const costMs = Math.max(countedMs, Math.min(this.spentMs - msBefore, slownessMax * countedMs))
      return { hashes: hashes.flat(), costMs }
    })
  }

  #hashCopy({ exact, machine, present, sorted, version }: Copy): Effect.Effect<ReadonlyArray<MachineHash>> {
    return Effect.gen({ self: this }, function*() {
      const hash = yield* Effect.annotateLogs(this.#digest(exact), { machine })
      const content = sorted === undefined ? hash : yield* this.#digest(sorted)
      this.#failing.delete(machine)
      const hashes: MachineHash = { machine, version: digestOf(version), exact: hash, content }
      const values = present && (yield* orAbstain(this.#digest(present.content)))
      return [present && values ? { ...hashes, present: { outline: present.outline, values } } : hashes]
    }).pipe(Effect.catchDefect((defect) => {
      if (this.#failing.has(machine)) return Effect.succeed([])
      this.#failing.add(machine)
      const line = Effect.logWarning("a state machine cannot write its state, so it is not compared with other servers")
      return Effect.as(Effect.annotateLogs(line, { machine, problem: String(defect) }), [])
    }))
  }

  #digest(content: Stream.Stream<Uint8Array>): Effect.Effect<string> {
    const hash = newHash()
    let unyieldedBytes = 0
    const add = (bytes: Uint8Array): Effect.Effect<void> => {
      const slice = bytes.subarray(0, sliceBytes - unyieldedBytes)
      hash.update(slice)
      this.#bytes += slice.length
      unyieldedBytes += slice.length
      if (unyieldedBytes < sliceBytes) return Effect.void
      unyieldedBytes = 0
      return Effect.flatMap(Effect.yieldNow, () => add(bytes.subarray(slice.length)))
    }
    return Effect.map(Stream.runForEach(content, add), () => hash.digest("base64url"))
  }
}
