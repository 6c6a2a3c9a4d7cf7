/**
 * A change log for tests of watches, which also remembers every change that it ever had.
 */
import type { ByteKey, ChangeLog, KeyChange } from "../../../../src/layers/kv/store/ChangeLog.ts"
import { ValueMemory } from "../../../../src/layers/kv/store/memory/ValueMemory.ts"
import * as StoredValue from "../../../../src/layers/kv/store/StoredValue.ts"

/** A key with its new value, or `undefined` to delete it. */
export type Write = readonly [key: ByteKey, value: string | undefined]

export class TestLog implements ChangeLog {
  revision = 0
  compactedRevision = 0
  firstPosition = 0
  timelineId: string | undefined
  /** Everything that was ever written, in order. */
  readonly all: Array<KeyChange> = []
  #changes: Array<KeyChange> = []
  readonly #state = new Map<ByteKey, StoredValue.StoredValue>()
  readonly #values = new ValueMemory()
  readonly #listeners = new Set<(isRestored: boolean) => void>()

  get readable() {
    return { firstPosition: this.firstPosition, lostRevision: this.compactedRevision }
  }

  get endPosition(): number {
    return this.firstPosition + this.#changes.length
  }

  at(position: number): KeyChange | undefined {
    return this.#changes[position - this.firstPosition]
  }

  positionAfter(revision: number): number {
    const found = this.#changes.findIndex((change) => change.revision > revision)
    return found === -1 ? this.endPosition : this.firstPosition + found
  }

  onChanged(listener: (isRestored: boolean) => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  #changed(isRestored = false): void {
    for (const listener of this.#listeners) listener(isRestored)
  }

  /** Begins a timeline, which changes no key. */
  begin(timelineId: string): void {
    this.timelineId = timelineId
    this.#changed()
  }

  /** Applies one command. Deleting a key that does not exist changes nothing. */
  write(revision: number, writes: ReadonlyArray<Write>): void {
    this.#append(revision, writes)
    this.#changed()
  }

  #append(revision: number, writes: ReadonlyArray<Write>): void {
    this.revision = revision
    for (const [key, value] of writes) {
      const previous = this.#state.get(key)
      if (value === undefined && previous === undefined) continue
      const current = value === undefined ? undefined : this.#values.make(new TextEncoder().encode(value), {
        revision,
        version: previous === undefined ? 1 : StoredValue.version(previous) + 1,
        createRevision: previous === undefined ? revision : StoredValue.createRevision(previous),
        lease: 0
      })
      if (current === undefined) this.#state.delete(key)
      else this.#state.set(key, current)
      this.all.push({ revision, key, previous, current })
      this.#changes.push({ revision, key, previous, current })
    }
  }

  compact(revision: number): void {
    this.#changed()
    this.#drop(revision)
    this.#changed()
  }

  #drop(revision: number): void {
    const first = this.positionAfter(revision)
    this.#changes.splice(0, first - this.firstPosition)
    this.firstPosition = first
    this.compactedRevision = Math.max(revision, this.compactedRevision)
  }

  /**
   * Installs a snapshot of a server that has applied further commands, and then compacted its
   * history.
   */
  restore(commands: ReadonlyArray<readonly [revision: number, writes: ReadonlyArray<Write>]>, compacted: number): void {
    const end = this.endPosition
    for (const [revision, writes] of commands) this.#append(revision, writes)
    this.#drop(Math.max(compacted, this.compactedRevision))
    // Positions continue after those of the former history.
    this.firstPosition = end + 7
    this.#changed(true)
  }
}
