/**
 * Chooses the folder of the archive to which a server uploads. Such a folder is also called a
 * *history*.
 *
 * A second cluster that runs on copies of the data directories uploads to the same folder. If a
 * cluster finds such objects, it stops using that folder, and its leader begins a new one, called a
 * *fork*. The other servers recognize the new folder by comparing it with their own entries.
 */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import type { LogIndex, Term } from "../../../domain/Entry.ts"
import { listPeers, type NodeState } from "../../../domain/NodeState.ts"
import type { Watching } from "../../../services/node/Observers.ts"
import { hasFeature } from "../../../support/Features.ts"
import type { Archive, ArchiveError } from "../Archive.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import * as Proof from "../formats/Proof.ts"
import { followerEveryMs, gapCheckMs, retryMsMax } from "../Limits.ts"
import { failed } from "../Objects.ts"
import * as Forks from "../reading/Forks.ts"
import * as Holdings from "./Holdings.ts"
import { type Parts as UploadParts, Uploads } from "./Uploads.ts"

interface Parts extends Omit<UploadParts, "history" | "hasTimeline" | "hasProofs"> {
  readonly watching: Watching
  readonly leads: (state: NodeState) => boolean
}

/**
 * Fails if the folder `history` would be created inside the folder of another history, because a
 * listing of the archive would not find it there.
 */
export const refuseNested = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  history: string
): Effect.fn.Return<void, ArchiveError> {
  const folders = yield* archive.folders
  const isNested = folders.includes("base") && !folders.some((one) => one.startsWith(history)) &&
    (yield* Stream.runCount(Stream.take(ObjectNames.bases(archive, ""), 1))) > 0
  if (!isNested && Forks.parse(archive.location).side === undefined) return
  return yield* failed(`${archive.location} is the history of one cluster. Give the servers the folder above it`)
})

export class OwnFolder {
  readonly #parts: Parts
  /** The folder that this server stopped using because a copy of its cluster writes to it. */
  #left: string | undefined
  /**
   * Set while this leader suspects that the folder belongs to a copy of its cluster: the term, and
   * when the suspicion began.
   */
  #doubt: { readonly term: Term; readonly sinceMs: number } | undefined
  /** The monotonic time at which this server began a new folder. */
  forkedMs: number | undefined

  constructor(parts: Parts) {
    this.#parts = parts
  }

  readonly #hasProofs = (): boolean => hasFeature({ level: this.#parts.watching.level() }, "archiveProofs")

  /**
   * Returns an upper bound for this cluster's committed indices, so that objects beyond it can be
   * recognized as foreign. Only a leader knows such a bound, because its log has all committed
   * entries. A deposed leader that hasn't noticed yet may return too low an index.
   */
  readonly #lastIndex = (): LogIndex => {
    const state = this.#parts.watching.state()
    return this.#parts.leads(state) ? state.log.lastIndex : Infinity
  }

  #uploadsTo(history: string): Uploads {
    const hasTimeline = this.#parts.watching.hasTimelines
    return new Uploads({ ...this.#parts, history, hasTimeline, hasProofs: this.#hasProofs })
  }

  /**
   * Returns true if this leader may stop using a folder that seems to belong to another cluster. It
   * first waits for `patienceMs`, because a peer may still show that the folder is this cluster's,
   * for example by uploading missing entries. A leader without peers doesn't wait.
   */
  #hasWaited(patienceMs: number): boolean {
    const { clocks, watching } = this.#parts
    const state = watching.state()
    if (this.#doubt?.term !== state.term) this.#doubt = { term: state.term, sinceMs: clocks.now() }
    return listPeers(state).length === 0 || clocks.now() - this.#doubt.sinceMs >= patienceMs
  }

  #forksOf(first: string): Effect.Effect<ReadonlyArray<string>, ArchiveError> {
    return Effect.map(this.#parts.archive.folders, (all) => all.filter((one) => ObjectNames.forkedFrom(one) === first))
  }

  /** Returns the folder that has the latest of this server's entries. */
  readonly #find = Effect.fnUntraced({ self: this }, function*(first: string, forks: ReadonlyArray<string>) {
    let best: Uploads | undefined
    for (const history of [...forks, first].filter((name) => name !== this.#left)) {
      const uploads = this.#uploadsTo(history)
      const isOwn = (yield* uploads.list(this.#lastIndex)) === "Own"
      // Without forks, take the only folder even if its entries differ from this server's, because
      // `check` reports that later. But refuse a folder that ends before this server's log begins:
      // this server may be a copy, and `check` would have no common entries to compare.
      if (forks.length === 0) return isOwn && uploads.isOutOfReach ? undefined : uploads
      if (isOwn && uploads.chain.provenIndex > (best?.chain.provenIndex ?? 0)) best = uploads
      if (isOwn && uploads.mayBeOwn) best ??= uploads
    }
    return best
  })

  /**
   * Opens the folder for this server's uploads: the cluster's original folder `first`, or one of
   * its forks. A follower that finds no folder of its own gets `undefined`, because only the leader
   * may begin a new one.
   */
  open(first: string): Effect.Effect<Uploads | undefined, ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      const { archive, clocks, committed, leads, watching } = this.#parts
      // Check whose folder it is if objects have hashes to compare, or if the folder's name has no
      // timeline (a random id for each creation of a cluster). Without a timeline, a cluster that
      // was created again has the same folder as its predecessor.
      const mayBeForeign = this.#hasProofs() || !watching.hasTimelines
      const found = mayBeForeign ? yield* this.#find(first, yield* this.#forksOf(first)) : this.#uploadsTo(first)
      if (found !== undefined || !leads(watching.state())) return found
      const problem = `this server's log doesn't continue ${archive.location}/${this.#left ?? first}`
      if (this.#left === undefined && !this.#hasWaited(gapCheckMs)) {
        return yield* failed(`${problem}. It begins a new history unless a follower uploads the missing entries`)
      }
      // The clone of a running virtual machine may draw the same random numbers. So the fork's id
      // also depends on the latest committed entry.
      const entry = committed.entryAt(watching.state().commitIndex)
      const id = Proof.add(yield* Random.nextIntBetween(0, 2 ** 47), entry === undefined ? 0 : Proof.ofEntry(entry))
      const uploads = this.#uploadsTo(ObjectNames.ofFork(first, id))
      this.forkedMs = clocks.now()
      yield* Effect.logWarning(`${problem}, so its archive goes on in ${uploads.location}`)
      return uploads
    })
  }

  /**
   * Returns the folder to which the cluster uploads now, which is usually that of `uploads`. The
   * leader may have moved to a fork while this server was away. The old folder may then have no
   * conflicting entries, so the only sign is that new entries stop arriving there.
   */
  follow(uploads: Uploads): Effect.Effect<Uploads, ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      const reached = Holdings.restorable(uploads) ?? 0
      // Look for forks only if entries have been missing from the folder for a while. Wait just
      // half of `followerEveryMs`, because after the full time a follower would upload them to the
      // old folder.
      if (this.#parts.committed.ageAfter(reached) < followerEveryMs / 2) return uploads
      const first = ObjectNames.forkedFrom(uploads.history) ?? uploads.history
      const forks = yield* this.#forksOf(first)
      const found = forks.length === 0 ? undefined : yield* this.#find(first, forks)
      if (found === undefined || found.history === uploads.history || found.chain.provenIndex <= reached) return uploads
      yield* Effect.logInfo(`the archive of this cluster goes on in ${found.location}`)
      return found
    })
  }

  /**
   * Lists the folder, and fails if it has entries of another cluster. Calls `onLeft` if this server
   * stops using the folder.
   */
  check(uploads: Uploads, onLeft: () => void): Effect.Effect<void, ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      const verdict = yield* uploads.list(this.#lastIndex)
      if (verdict === "Own" && uploads.isReplaced) {
        onLeft()
        return yield* failed(`${uploads.location} now has another history, probably after a late mount`)
      }
      if (verdict === "Own") return this.#doubt = undefined
      const problem = `${uploads.location} has entries that this server lacks`
      // Entries beyond this leader's log may come from a successor that it doesn't know of yet.
      // Wait this long before leaving the folder, because a replaced leader steps down within this
      // time.
      const replacedMs = retryMsMax + 4 * this.#parts.watching.state().settings.electionTimeoutMsMax
      const patienceMs = !this.#hasProofs() ? Infinity : verdict === "Ahead" ? replacedMs : 0
      if (!this.#hasWaited(patienceMs)) {
        return yield* failed(`${problem}. Unless another server leads by now, give this cluster another archive`)
      }
      if (this.#hasProofs()) this.#left = uploads.history
      else yield* uploads.leave()
      onLeft()
      return yield* failed(`${problem}, probably because a data directory was copied. It begins a new history`)
    })
  }
}
