/**
 * The replicated state of a database besides its pages: its version, and a checksum of each page.
 * This state follows from the log alone, so applying a command never depends on a file. The
 * checksums tell a server whether its own file is right.
 */
import type { Buffer } from "node:buffer"
import { isSame, type Version } from "../model/Messages.ts"
import { checksumOf, firstPage, pageBytes, type Part, type Patch, stampAt } from "./ChangedPages.ts"
import { PageVersions } from "./PageVersions.ts"
import { RecentBytes } from "./RecentBytes.ts"
import { Uint32List } from "./Uint32List.ts"

/** The position of a command in the log. Both numbers are 0 before the first command. */
export interface Position {
  readonly index: number
  readonly term: number
}

export const beginning: Position = { index: 0, term: 0 }

/** The last command that has changed pages, and the combined checksum of all pages after it. */
export interface Stamp extends Position {
  readonly sum: number
}

/** Reads the stamp in the first page of a file. */
export const stampOf = (first: Buffer): Stamp => ({
  index: first.readDoubleBE(stampAt),
  term: first.readDoubleBE(stampAt + 8),
  sum: first.readUInt32BE(stampAt + 16)
})

/** A large transaction that arrives in several log entries (*parts*), before its last part. */
export interface Staged {
  /** The version and the index of the latest part. */
  version: Version
  index: number
  readonly pages: Uint32List
  readonly checksums: Uint32List
  readonly changes: Array<Uint8Array>
}

export class PageLedger {
  version: Version = { term: 0, serial: 0 }
  /** The index of the last command that has ended a transaction. */
  revision = 0
  /** The number of pages. */
  size = 1
  freePages = 0
  /** The checksum of each page, indexed by the page's number. */
  checksums = new Uint32List(Uint32Array.of(0, checksumOf(firstPage())))
  stamp: Stamp = { ...beginning, sum: this.checksums.get(1) }
  /**
   * True if all servers have the same pages. After a log of statements (up to feature level 3),
   * their files can differ, so this is false until the leader has sent its pages to all.
   */
  isShared = true
  staged: Staged | undefined
  recent = new RecentBytes()
  /**
   * Tracks which pages have changed since this server's last snapshot. Unlike the other fields, it
   * is no part of the replicated state.
   */
  readonly #versions = new PageVersions()

  get versions(): PageVersions {
    return this.#versions
  }

  get usedBytes(): number {
    return (this.size - this.freePages) * pageBytes
  }

  continuesStaged(base: Version): boolean {
    return isSame(base, this.staged?.version)
  }

  /**
   * Returns why a part can't be applied, if it can't. "Stale" means that it builds on another
   * version. "Damaged" means that the leader's file had wrong pages.
   */
  misfit(base: Version, { before }: Part, patches: ReadonlyArray<Patch>): "Stale" | "Damaged" | undefined {
    if (!isSame(base, this.version) && !this.continuesStaged(base)) return "Stale"
    const expected = patches.reduce((sum, { isNew, number }) => isNew ? sum : sum ^ this.checksums.get(number), 0)
    return expected >>> 0 === before ? undefined : "Damaged"
  }

  #changesOf({ changes, isPacked, pages }: Part): ReadonlyArray<Uint8Array> {
    if (isPacked !== true) return changes
    this.recent.add(pages)
    return changes.map((packed) => this.recent.unpack(packed))
  }

  /**
   * Applies a part that has passed `misfit`. Returns the recorded changes if it ends a transaction.
   */
  apply(
    { index, term }: Position,
    { base, serial }: { readonly base: Version; readonly serial: number },
    part: Part,
    patches: ReadonlyArray<Patch>
  ): ReadonlyArray<Uint8Array> {
    const { end } = part
    const changes = this.#changesOf(part)
    const version = { term, serial }
    const earlier = this.continuesStaged(base) ? this.staged : undefined
    if (end === undefined) {
      const staged = this.staged = earlier ??
        { version, index, pages: new Uint32List(), checksums: new Uint32List(), changes: [] }
      staged.version = version
      staged.index = index
      for (const { checksum, number } of patches) {
        staged.pages.push(number)
        staged.checksums.push(checksum)
      }
      // Copy each piece, because a view of it would keep a whole block of the log in memory.
      for (const piece of changes) staged.changes.push(new Uint8Array(piece))
      return []
    }
    this.version = version
    this.revision = index
    this.staged = undefined
    if (end.size !== undefined) {
      let { sum } = this.stamp
      const set = (number: number, checksum: number): void => {
        sum ^= this.checksums.get(number) ^ checksum
        this.checksums.set(number, checksum)
        this.#versions.onChanged(number)
      }
      for (let i = 0; i < (earlier?.pages.length ?? 0); i++) {
        set(earlier?.pages.get(i) ?? 0, earlier?.checksums.get(i) ?? 0)
      }
      for (const { checksum, number } of patches) set(number, checksum)
      for (let number = end.size + 1; number < this.checksums.length; number++) set(number, 0)
      this.checksums.length = end.size + 1
      this.size = end.size
      this.freePages = end.freePages ?? 0
      this.stamp = { index, term, sum: sum >>> 0 }
      this.isShared = true
    }
    return earlier === undefined ? changes : [...earlier.changes, ...changes]
  }

  /** Returns a copy that later commands leave unchanged. */
  copy(): PageLedger {
    const { checksums, staged } = this
    return Object.assign(new PageLedger(), this, {
      checksums: checksums.copy(),
      recent: this.recent.copy(),
      staged: staged &&
        { ...staged, pages: staged.pages.copy(), checksums: staged.checksums.copy(), changes: [...staged.changes] }
    })
  }
}
