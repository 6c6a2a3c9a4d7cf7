/**
 * A `Storage` in one SQLite file. It suits small states, because it holds whole snapshots in
 * memory, and `node:sqlite` blocks the thread while it syncs.
 */
import { Effect, Layer, Result, Stream } from "effect"
import { randomBytes } from "node:crypto"
import { DatabaseSync } from "node:sqlite"
import { deserialize, serialize } from "node:v8"
import { Codecs, type Configuration, Storage } from "titan-raft"

/** The exclusive mode keeps other servers out. `synchronous = full` makes each commit durable. */
const schema = `
  pragma locking_mode = exclusive;
  pragma journal_mode = wal;
  pragma synchronous = full;
  create table if not exists log (position integer primary key, entry blob not null);
  create table if not exists state (name text primary key, value blob not null);`

/** The rows of the table `state`. */
interface State {
  identity: Storage.Identity
  knownDisks: Storage.KnownDisks
  hardState: Storage.HardState
  start: Storage.Start
  machineNotes: Uint8Array
  latest: Storage.Snapshot
  snapshot: Uint8Array
  [received: `received ${number}`]: Uint8Array
}

const origin: Storage.EntryId = { term: 0, index: 0 }

/** The reasons for SQLite's result codes. */
const reasons: Record<number, Storage.StorageError["reason"]> = { 5: "Locked", 11: "Corrupt", 13: "DiskFull" }

const attempt = <A>(path: string, work: () => A): Effect.Effect<A, Storage.StorageError> =>
  Effect.try({
    try: work,
    catch: (error) => {
      const { errcode = 0, message, reason } = error as Codecs.DecodeError & { errcode?: number }
      return new Storage.StorageError({
        reason: reason ?? reasons[errcode] ?? "Failed",
        path,
        message: `${path}: ${message}`
      })
    }
  })

class Tables extends DatabaseSync {
  get<Name extends keyof State>(name: Name): State[Name] | undefined {
    const row = this.prepare("select value from state where name = ?").get(name)
    return row && deserialize(row.value as Uint8Array)
  }

  set<Name extends keyof State>(name: Name, value: State[Name]): State[Name] {
    this.prepare("replace into state values (?, ?)").run(name, serialize(value))
    return value
  }

  /** Runs `work` as one transaction, so that a crash leaves all of it or nothing. */
  atomically<A>(work: () => A): Effect.Effect<A, Storage.StorageError> {
    return attempt(this.location() ?? "", () => {
      this.exec("begin")
      try {
        const result = work()
        this.exec("commit")
        return result
      } finally {
        if (this.isTransaction) this.exec("rollback")
      }
    })
  }
}

const recover = (db: Tables, initial: Configuration.Configuration): Storage.Recovered => {
  db.exec("delete from state where name like 'received %'")
  const start = db.get("start") ?? db.set("start", { prev: origin, configuration: initial })
  const rows = db.prepare("select entry from log order by position").all()
  return {
    ...start,
    hardState: db.get("hardState") ?? { term: 0, votedFor: undefined },
    snapshot: db.get("latest") ?? { last: origin, configuration: start.configuration, sizeBytes: 0 },
    entries: rows.map(({ entry }) => Result.getOrThrow(Codecs.entry.decode(entry as Uint8Array))),
    damage: undefined
  }
}

const persist = (db: Tables, { entries, hardState, install }: Storage.Write): void => {
  if (hardState) db.set("hardState", hardState)
  if (install) {
    const { configuration, last } = install.snapshot
    const bytes = db.get(`received ${last.index}`)
    if (!bytes) throw new Error(`no snapshot up to index ${last.index} was received`)
    keepIfLatest(db, bytes)
    discard(db, last)
    if (!install.keepsLog) {
      db.exec("delete from log")
      db.set("start", { prev: last, configuration })
    }
  }
  // New entries replace the whole rest of the log, even if that is longer.
  if (entries[0]) db.prepare("delete from log where position >= ?").run(entries[0].index)
  const insert = db.prepare("insert into log values (?, ?)")
  for (const entry of entries) insert.run(entry.index, Codecs.entry.encode(entry))
}

const compact = (db: Tables, start: Storage.Start): void => {
  const { changes } = db.prepare("delete from log where position <= ?").run(start.prev.index)
  if (changes > 0) db.set("start", start)
}

const keepIfLatest = (db: Tables, bytes: Uint8Array): Storage.Snapshot => {
  const { snapshot } = Result.getOrThrow(Codecs.decodeSnapshot(bytes))
  const latest = db.get("latest")
  if (latest && latest.last.index > snapshot.last.index) return latest
  db.set("snapshot", bytes)
  return db.set("latest", snapshot)
}

const discard = (db: Tables, last: Storage.EntryId): void => {
  db.prepare("delete from state where name = ?").run(`received ${last.index}`)
}

const openSnapshot = (db: Tables): Storage.SnapshotReader | undefined => {
  const bytes = db.get("snapshot")
  if (!bytes) return undefined
  const { content, snapshot } = Result.getOrThrow(Codecs.decodeSnapshot(bytes))
  return {
    snapshot,
    content: Stream.make(content),
    read: (offset, length) => Effect.succeed(bytes.subarray(offset, offset + length))
  }
}

const receiveSnapshot = (db: Tables, clusterId: string, snapshot: Storage.Snapshot): Storage.SnapshotWriter => {
  const pieces: Array<Uint8Array> = []
  return {
    write: (piece) => Effect.sync(() => void pieces.push(piece)),
    finish: db.atomically(() => {
      const checker = Codecs.snapshotChecker(clusterId, snapshot)
      for (const piece of pieces) checker.add(piece)
      const checked = checker.end()
      if (Result.isFailure(checked)) return checked.failure.message
      db.set(`received ${snapshot.last.index}`, Buffer.concat(pieces))
      return undefined
    })
  }
}

export const layer = (
  path: string,
  owner: Omit<Storage.Identity, "diskId">
): Layer.Layer<Storage.Storage, Storage.StorageError> =>
  Layer.effect(Storage.Storage)(Effect.gen(function*() {
    const db = yield* Effect.acquireRelease(
      attempt(path, () => new Tables(path)),
      (db) => Effect.sync(() => db.close())
    )
    yield* attempt(path, () => db.exec(schema))
    const diskId = randomBytes(16).toString("hex")
    const identity = yield* db.atomically(() => db.get("identity") ?? db.set("identity", { ...owner, diskId }))
    if (identity.clusterId !== owner.clusterId || identity.nodeId !== owner.nodeId) {
      const message = `${path} belongs to ${identity.nodeId} of cluster ${identity.clusterId}; use another file`
      return yield* new Storage.StorageError({ reason: "Foreign", path, message })
    }
    return Storage.Storage.of({
      identity,
      knownDisks: yield* db.atomically(() => db.get("knownDisks") ?? Storage.noKnownDisks),
      rememberDisks: (known) => db.atomically(() => void db.set("knownDisks", known)),
      machineNotes: {
        read: db.atomically(() => db.get("machineNotes")),
        write: (notes) => db.atomically(() => void db.set("machineNotes", notes))
      },
      recover: (initial) => db.atomically(() => recover(db, initial)),
      persist: (write) => db.atomically(() => persist(db, write)),
      compact: (start) => db.atomically(() => compact(db, start)),
      hasRoom: () => true,
      saveSnapshot: (of, content) =>
        Stream.runCollect(Codecs.encodeSnapshot(identity, of, content)).pipe(
          Effect.flatMap((pieces) => db.atomically(() => keepIfLatest(db, Buffer.concat(pieces))))
        ),
      openSnapshot: db.atomically(() => openSnapshot(db)),
      receiveSnapshot: (snapshot) => Effect.sync(() => receiveSnapshot(db, identity.clusterId, snapshot)),
      discardSnapshot: (last) => db.atomically(() => discard(db, last))
    })
  }))
