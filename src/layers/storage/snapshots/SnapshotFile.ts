/**
 * The snapshot files in a server's directory, beside its write-ahead log. `SnapshotFormat.ts`
 * defines the format of a file.
 *
 * - `<index, 15 digits>-<term>.snapshot`: covers the entries up to that index. The latest file is
 *   the one in use.
 * - `<index>-<term>.received`: complete and durable, sent by a leader, not installed yet.
 * - `<index>-<term>.<n>.partial`: still being written.
 * - `<index>-<term>.checksums`: lets a server verify only the blocks that it reads
 *   (`SnapshotBlocks.ts`).
 * - `pages`: the pages of databases, which these files share (`pages/PageStore.ts`).
 * - `pages.kept`: the synced pages of an unfinished transfer (`pages/KeptFile.ts`).
 *
 * Each file is written as `.partial`, synced and renamed, and then the directory is synced. Only
 * after that are older snapshots deleted. So a crash leaves either the old or the new snapshot as
 * the latest one, and possibly files that are no longer needed: partial and received files, and
 * older snapshots. The next start deletes these once it has found everything else in order.
 *
 * To install a received snapshot, its file is renamed first. If the log doesn't continue from the
 * snapshot, the log is then reset to begin after it. A crash between these two steps leaves a
 * snapshot whose last entry is not in the log. Nothing else causes that, so recovery knows that it
 * has to complete the reset (`SnapshotRecovery.decide`).
 *
 * A damaged or unreadable snapshot is never used. Its file stays until a later one is durable,
 * because it may help to repair the disk. If only some of its pages are damaged, a transfer from
 * the leader reuses the intact ones.
 *
 * In place of a damaged snapshot, the server uses an older, intact one if that has not been deleted
 * yet. If the log still has all entries, the state can be rebuilt from the log. Otherwise this
 * server has lost its state, and recovery reports it; the log stays, with the server's votes and
 * acknowledged entries.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as Path from "node:path"
import { type EntryId, origin } from "../../../domain/Entry.ts"
import type { Snapshot } from "../../../domain/Snapshot.ts"
import { attachFinishedSize, type PageStorage } from "../../../services/snapshot-content/SharedPages.ts"
import { type Identity, type SnapshotWriter, Storage, type StorageError } from "../../../services/Storage.ts"
import * as SnapshotFormat from "../../wire/SnapshotFormat.ts"
import { Claims } from "../pages/Claims.ts"
import { PageStore } from "../pages/PageStore.ts"
import * as SharedSnapshot from "../pages/SharedSnapshot.ts"
import * as Upkeep from "../pages/Upkeep.ts"
import * as SnapshotBlocks from "../SnapshotBlocks.ts"
import type { WhileFull } from "../wal/DiskSpace.ts"
import * as File from "../wal/File.ts"
import * as PartialSnapshot from "./PartialSnapshot.ts"
import * as SnapshotReading from "./SnapshotReading.ts"
import * as SnapshotReceiving from "./SnapshotReceiving.ts"
import { failed, fileStem, type Found, isOlder, type Layout, remove } from "./SnapshotRecovery.ts"
import * as SnapshotSaving from "./SnapshotSaving.ts"

/** A complete snapshot file. Its slots in the file `pages` stay in use until it is released. */
interface Complete {
  readonly snapshot: Snapshot
  readonly layout: Layout | undefined
}

const release = (complete: Complete | undefined): Effect.Effect<void> =>
  SharedSnapshot.release(complete?.layout?.shared ?? { runs: [] })

const begin = (
  state: State,
  last: EntryId
): Effect.Effect<PartialSnapshot.PartialSnapshot, StorageError, Scope.Scope> =>
  Effect.suspend(() => {
    const path = snapshotPath(state, last, `${++state.partials}.partial`)
    return PartialSnapshot.begin({ path, store: state.store, isInBlocks: state.isInBlocks === true })
  })

/** The snapshots of a directory, after recovery. */
export interface Snapshots {
  /**
   * Keeps the pages that an interrupted transfer received before the restart (`Claims.recover`).
   */
  readonly recoverTransfer: Effect.Effect<void, StorageError>
  readonly latest: () => Snapshot | undefined
  readonly save: Storage["Service"]["saveSnapshot"]
  /**
   * Writes a snapshot of this server's own state to a `.received` file, as if a leader had sent it,
   * so that `install` can use it.
   */
  readonly prepare: Storage["Service"]["saveSnapshot"]
  readonly open: Storage["Service"]["openSnapshot"]
  /**
   * Implements `Storage.checkSnapshot`: verifies the latest snapshot if recovery has skipped parts
   * of it, and describes any damage.
   */
  readonly check: Effect.Effect<string | undefined>
  readonly receive: Storage["Service"]["receiveSnapshot"]
  readonly discard: Storage["Service"]["discardSnapshot"]
  /** Makes the received snapshot that ends at `last` the latest one, unless a later one exists. */
  readonly install: (last: EntryId) => Effect.Effect<void, StorageError>
  readonly pages: Omit<PageStorage, "isDifference">
}

interface State {
  readonly directory: string
  readonly identity: Identity
  /** The scope of the background fibers that delete older snapshots. */
  readonly scope: Scope.Scope
  /**
   * Retries a step of an installation until the disk has room for it, because the entries that
   * follow in the log depend on the snapshot.
   */
  readonly whileFull?: WhileFull
  /**
   * Makes all later writes to the log fail. Called when a write or a sync fails in the background.
   */
  readonly fail?: (error: StorageError) => Effect.Effect<never, StorageError>
  /** True if the storage keeps a checksum for each block of a snapshot, to verify it when read. */
  readonly isInBlocks?: boolean
  /** Held while files are renamed. */
  readonly naming: Semaphore.Semaphore
  latest: Complete | undefined
  /** The names of the snapshot files on disk. */
  names: ReadonlyArray<string>
  readonly received: Map<string, Complete>
  partials: number
  /**
   * A snapshot whose own file is intact, but some of whose pages are damaged. Its slots in the file
   * `pages` are not reused until another snapshot replaces it. Otherwise the right page could be
   * written into a damaged slot, and its sync could fail. The page cache would then make the
   * snapshot look intact at the next start.
   */
  incomplete: SharedSnapshot.Shared | undefined
  readonly store: PageStore
  readonly claims: Claims
  readonly known: SnapshotSaving.KnownRuns | undefined
  /**
   * The fiber that closes the gaps (free slots between used ones) in the file `pages` after an
   * installation. `openLatest` waits for this fiber, because databases that are restored from the
   * snapshot need the disk space that the fiber frees.
   */
  shrinking?: Fiber.Fiber<void>
  /**
   * Lets only one `shrink` run at a time, because the gaps have room for only one copy of the pages
   * that are moved.
   */
  readonly closingGaps: Semaphore.Semaphore
}

const snapshotPath = ({ directory }: State, last: EntryId, kind: string): string =>
  Path.join(directory, `${fileStem(last)}.${kind}`)

/**
 * Renames the file at `from` to a `.snapshot` and deletes older ones, unless a later snapshot
 * exists.
 */
const publish = Effect.fnUntraced(function*(
  state: State,
  from: string,
  complete: Complete,
  whileFull: WhileFull = (attempt) => attempt
) {
  const { directory, scope } = state
  const { layout, snapshot } = complete
  const latest = state.latest?.snapshot
  if (latest !== undefined && latest.last.index > snapshot.last.index) {
    yield* release(complete)
    yield* remove(from)
    return latest
  }
  const path = snapshotPath(state, snapshot.last, "snapshot")
  yield* whileFull(File.rename(from, path))
  yield* File.syncDirectory(directory)
  if (layout !== undefined) yield* SnapshotBlocks.store(path, layout.checksums)
  const previous = state.latest
  state.latest = complete
  // Release the previous snapshot's slots only now that the new one is durable, because they may
  // then be overwritten.
  yield* release(previous)
  if (state.incomplete !== undefined) yield* SharedSnapshot.release(state.incomplete)
  state.incomplete = undefined
  const old = state.names.filter((name) => isOlder(name, snapshot.last))
  state.names = [...new Set([...state.names.filter((name) => !old.includes(name)), Path.basename(path)])]
  const removeOld = (older: string): Effect.Effect<void> =>
    layout === undefined
      ? remove(older)
      : Effect.andThen(remove(older), Effect.ignore(File.unlink(SnapshotBlocks.pathOf(older))))
  yield* Effect.forkIn(Effect.forEach(old, (name) => removeOld(Path.join(directory, name))), scope)
  return snapshot
})

/** Renames the synced file at `from` to a `.received`, for `install`. */
const keepReceived = Effect.fnUntraced(function*(state: State, from: string, complete: Complete) {
  const { snapshot } = complete
  yield* File.rename(from, snapshotPath(state, snapshot.last, "received"))
  yield* File.syncDirectory(state.directory)
  yield* release(state.received.get(fileStem(snapshot.last)))
  state.received.set(fileStem(snapshot.last), complete)
  return snapshot
})

/**
 * Renames a complete `.partial` file to a `.snapshot` or `.received` by calling `name`, which is
 * `publish` or `keepReceived`. If that fails because the disk is full, the file is deleted when its
 * scope closes. After any other error, the rename may have happened, so the file is not deleted and
 * its pages are not freed.
 */
const rename = (state: State, name: typeof publish, file: PartialSnapshot.PartialSnapshot, complete: Complete) =>
  Effect.suspend(() => {
    file.isThere = false
    return Effect.tapError(
      name(state, file.path, complete),
      (error) => error.reason === "DiskFull" ? Effect.sync(() => void (file.isThere = true)) : Effect.void
    )
  })

/**
 * Runs `work`. If the disk is full, frees the pages that are kept so that a leader need not send
 * them with its snapshot (`Claims`), because the log and the databases need the room more.
 */
const freeingIfFull = <A, R>({ claims, store }: State, work: Effect.Effect<A, StorageError, R>) =>
  Effect.tapError(
    work,
    ({ reason }) => reason === "DiskFull" ? Effect.andThen(claims.dropAll, store.truncate) : Effect.void
  )

/** Writes a snapshot of this server's own state and renames its file with `name`. */
const saveBy = (state: State, name: typeof publish): Snapshots["save"] =>
  Effect.fnUntraced(
    function*(of, content) {
      const file = yield* begin(state, of.last)
      const { clusterId, nodeId } = state.identity
      const described = SnapshotFormat.described(of)
      const head = { clusterId, takenBy: nodeId, ...described }
      const { layout, sizeBytes } = yield* SnapshotSaving.save(file, head, content, state.known)
      const named = rename(state, name, file, { snapshot: { ...described, sizeBytes }, layout })
      return yield* Effect.uninterruptible(state.naming.withPermit(named))
    },
    Effect.scoped,
    (saving) => freeingIfFull(state, saving)
  )

/**
 * Runs background work, which has no caller to report an error to. After an I/O error, all later
 * writes to the log fail, so that the error is noticed.
 */
const inBackground = ({ fail }: State, work: Effect.Effect<void, StorageError>): Effect.Effect<void> =>
  Effect.ignore(
    Effect.tapError(work, (error) => error.reason === "Failed" ? fail?.(error) ?? Effect.void : Effect.void)
  )

/**
 * Shrinks the file `pages`. Rewrites the latest snapshot with its pages in the lowest slots, and
 * then truncates that file.
 */
const shrink = (state: State): Effect.Effect<void> =>
  Effect.gen(function*() {
    const { latest, naming, store } = state
    const { checksums, contentAt = 0, shared } = latest?.layout ?? {}
    if (latest === undefined || checksums === undefined || shared === undefined) return
    if (Upkeep.gapBytes(store, shared) === 0) return
    const path = snapshotPath(state, latest.snapshot.last, "snapshot")
    const whileLatest = <A, R>(
      work: Effect.Effect<A, StorageError, R>
    ): Effect.Effect<A | undefined, StorageError, R> =>
      naming.withPermit(Effect.suspend(() => state.latest === latest ? work : Effect.undefined))
    const source = yield* whileLatest(SnapshotReading.openSource(path, checksums, shared, store))
    if (source === undefined) return
    const file = yield* begin(state, latest.snapshot.last)
    const { layout } = yield* SnapshotSaving.compact(file, source, contentAt)
    yield* whileLatest(Effect.uninterruptible(rename(state, publish, file, { ...latest, layout })))
  }).pipe(
    Effect.scoped,
    (work) => inBackground(state, work),
    Effect.andThen(state.store.truncate),
    (shrinking) => state.closingGaps.withPermit(shrinking)
  )

/**
 * Implements `PageStorage.shrink`. Frees the pages of a snapshot transfer that no leader has
 * continued, and then shrinks the file `pages`.
 */
const shrinkOnRequest = Effect.fnUntraced(function*(state: State) {
  const { claims, partials, store } = state
  // Open the file `pages` to learn its length, because an earlier process may have left it too
  // long.
  if (partials === 0 && store.slots.end > 0) yield* Effect.ignore(Effect.scoped(store.openToWrite))
  yield* claims.dropIfIdle
  yield* shrink(state)
})

/**
 * Frees the pages and the disk room that are no longer needed after a new snapshot. Returns the
 * fiber that finishes this.
 */
const tidy = Effect.fnUntraced(function*(state: State, kind: "Own" | "Installed") {
  const { claims, directory, latest, scope, store } = state
  const shared = latest?.layout?.shared
  yield* kind === "Own" ? claims.dropIfIdle : claims.dropAll
  if (store.slots.damaged.size > 0) store.slots.damageFound.openUnsafe()
  // On a nearly full disk, close the gaps (free slots) in the file `pages` now. The databases are
  // about to write their files anew from the installed snapshot, and may leave no room for the log,
  // or for closing the gaps later.
  const isShort = kind === "Installed" && shared !== undefined &&
    (yield* Effect.orElseSucceed(File.freeBytes(directory), () => Infinity)) < 2 * SharedSnapshot.sizeOf(shared)
  return yield* Effect.forkIn(isShort || Upkeep.hasLargeGaps(store, shared) ? shrink(state) : store.truncate, scope)
})

/**
 * Opens the latest snapshot until the scope closes. Reading can continue if a later snapshot
 * replaces it, because an open file stays readable after it is unlinked.
 */
const openLatest = (state: State): Snapshots["open"] =>
  Effect.suspend(() => state.shrinking === undefined ? Effect.void : Fiber.await(state.shrinking)).pipe(
    Effect.andThen(state.naming.withPermit(Effect.suspend(() => {
      const { latest } = state
      return latest === undefined
        ? Effect.undefined
        : SnapshotReading.open(snapshotPath(state, latest.snapshot.last, "snapshot"), { ...latest, store: state.store })
    })))
  )

/**
 * Builds `Snapshots.check`, which verifies the snapshot found at the start if recovery has verified
 * only parts of it. The check stops early once a later snapshot has replaced that one.
 */
const checkFound = (state: State): Snapshots["check"] => {
  const found = state.latest
  if (found?.layout?.isUnchecked !== true) return Effect.undefined
  const { layout: { checksums }, snapshot } = found
  const isLatest = (): boolean => state.latest === found
  const path = snapshotPath(state, snapshot.last, "snapshot")
  let known: { readonly damage: string | undefined } | undefined
  return Effect.gen(function*() {
    known ??= { damage: yield* SnapshotReading.findDamage(path, checksums, isLatest) }
    return isLatest() ? known.damage : undefined
  })
}

const receive = (state: State): Snapshots["receive"] =>
  Effect.fnUntraced(function*(snapshot) {
    yield* state.claims.protect
    // The files get a scope of their own, so that they close only after the finalizer below has
    // synced the received pages.
    const file = yield* Scope.provide(begin(state, snapshot.last), yield* Scope.fork(yield* Effect.scope))
    yield* Effect.addFinalizer(() =>
      file.pagesFd === undefined ? Effect.void : inBackground(state, state.claims.record(file.pagesFd))
    )
    const receiving = SnapshotReceiving.make(file, snapshot.sizeBytes, state.claims)
    let isFinished = false
    let { sizeBytes } = snapshot
    const finished = failed(file.path, "the snapshot is finished: nothing more can be written to it")

    const finish = Effect.gen(function*() {
      if (isFinished) return yield* finished
      isFinished = true
      const checked = receiving.end()
      const problem = SnapshotFormat.mismatch(checked, snapshot, state.identity.clusterId)
      if (problem !== undefined || checked._tag !== "Whole") return yield* Effect.as(file.abandon, problem)
      const { layout } = yield* file.complete(checked.contentAt)
      ;({ sizeBytes } = checked.snapshot)
      yield* rename(state, keepReceived, file, { snapshot: { ...snapshot, sizeBytes }, layout })
      return undefined
    })

    const writer: SnapshotWriter = {
      write: (bytes) =>
        Effect.suspend(() => isFinished ? Effect.fail(finished) : freeingIfFull(state, receiving.write(bytes))),
      finish: state.naming.withPermit(Effect.uninterruptible(freeingIfFull(state, finish)))
    }
    attachFinishedSize(writer.write, () => sizeBytes)
    return writer
  })

const install = (state: State): Snapshots["install"] => (last) =>
  Effect.uninterruptible(state.naming.withPermit(Effect.suspend(() => {
    const complete = state.received.get(fileStem(last))
    const path = snapshotPath(state, last, "received")
    if (complete === undefined) return Effect.fail(failed(path, `no snapshot ${fileStem(last)} was received`))
    state.received.delete(fileStem(last))
    const installed = Effect.andThen(publish(state, path, complete, state.whileFull), tidy(state, "Installed"))
    return Effect.map(installed, (fiber) => void (state.shrinking = fiber))
  })))

const discard = (state: State): Snapshots["discard"] => (last) =>
  Effect.uninterruptible(
    state.naming.withPermit(
      Effect.suspend(() => {
        const complete = state.received.get(fileStem(last))
        if (!state.received.delete(fileStem(last))) return Effect.void
        return Effect.andThen(remove(snapshotPath(state, last, "received")), release(complete))
      })
    )
  )

/**
 * Copies the content of another storage's snapshot into the `Storage` of the context, where
 * `persist` can then install it. The copy's header names the cluster and server of the destination.
 * Returns the new snapshot, or a description of the problem if the copy is not valid.
 */
export const copyContent = Effect.fnUntraced(function*(
  of: Pick<Snapshot, "last" | "configuration" | "level">,
  content: Stream.Stream<Uint8Array, StorageError>,
  contentBytes: number
) {
  const storage = yield* Storage
  const { clusterId, nodeId } = storage.identity
  const described = SnapshotFormat.described(of)
  const encoder = SnapshotFormat.encoder({ clusterId, takenBy: nodeId, ...described })
  const sizeBytes = encoder.head.length + contentBytes + SnapshotFormat.trailerBytes
  const snapshot: Snapshot = { ...described, sizeBytes }
  const writer = yield* storage.receiveSnapshot(snapshot)
  yield* writer.write(encoder.head)
  yield* Stream.runForEach(content, (bytes) => {
    encoder.add(bytes)
    return writer.write(bytes)
  })
  yield* writer.write(encoder.trailer())
  return (yield* writer.finish) ?? snapshot
}, Effect.scoped)

/**
 * Manages the snapshots that recovery found. `latest` is the one in use; older ones are deleted.
 */
export const make = (
  options: Pick<State, "directory" | "fail" | "identity" | "isInBlocks" | "scope" | "whileFull">,
  found: Found,
  latest: Snapshot | undefined
): Snapshots => {
  const names = found.names.filter((name) => !isOlder(name, latest?.last ?? origin))
  const naming = Semaphore.makeUnsafe(1)
  const complete = latest && { snapshot: latest, layout: found.layout }
  const incomplete = latest === undefined ? found.incomplete : undefined
  const store = latest === undefined ? incomplete?.store ?? new PageStore(options.directory) : found.store
  const claims = new Claims(store)
  const pages = {
    store,
    claims,
    incomplete: incomplete?.shared,
    closingGaps: Semaphore.makeUnsafe(1),
    known: options.isInBlocks === true ? new WeakMap() : undefined
  }
  const state: State = { ...options, ...pages, naming, latest: complete, names, received: new Map(), partials: 0 }
  return {
    recoverTransfer: claims.recover,
    latest: () => state.latest?.snapshot,
    save: (of, content) => Effect.tap(saveBy(state, publish)(of, content), tidy(state, "Own")),
    prepare: saveBy(state, keepReceived),
    open: openLatest(state),
    check: checkFound(state),
    receive: receive(state),
    discard: discard(state),
    install: install(state),
    pages: {
      ...Upkeep.membersOf(store, () => state.latest?.layout?.shared),
      shrink: shrinkOnRequest(state),
      claim: (transfer, keys) => claims.claim(transfer, keys)
    }
  }
}
