/**
 * Locks a directory against other processes, and against other layers of this process.
 *
 * On Linux, it uses up to three kernel locks. All of them end with the process, however it dies:
 *
 * - An abstract Unix socket, named after the directory's device and inode. A process that connects
 *   to it is told the holder's pid, for a useful error message, and whether the holder is stopping.
 * - An flock on the directory itself. It also works between containers that share the directory but
 *   not a network namespace, and therefore no abstract socket names.
 * - An flock on the file `lock` in the directory, unless the file system is known to be local. It
 *   also works between machines that share the directory: Linux keeps an flock on an NFS directory
 *   local to each client, but sends an flock on a file to the server, as a byte-range lock. That
 *   requires a writable descriptor. The file is empty and stays when the process ends.
 *
 * Node has no API for flock. So this module passes its descriptor to the program `flock(1)`, and
 * the lock stays with the descriptor after that program has ended. If that program is missing, as
 * in distroless images, the socket is the only lock.
 *
 * On other systems, libuv's UV_FS_O_EXLOCK opens the file `lock` exclusively. That lock ends with
 * the process, too.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Path from "node:path"
import { StorageError } from "../../../services/Storage.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import { lockHolderMs } from "../Limits.ts"
import * as File from "./File.ts"

/** The name of the lock file. */
const lockName = "lock"

const locked = (directory: string, holder: string): StorageError =>
  new StorageError({
    reason: "Locked",
    path: directory,
    message:
      `${directory} is in use by ${holder}. Two servers must never share a directory: stop that one, or give this `
      + `server a directory of its own`
  })

/** A warning is logged once the wait for the lock's holder has taken this many milliseconds. */
const reportedMs = 1000

const reportWait = (directory: string): Effect.Effect<void> =>
  Effect.annotateLogs(
    Effect.logWarning(
      `another process still uses this directory: waits up to ${lockHolderMs / 1000} seconds for it to end`
    ),
    { directory }
  )

const silent = (directory: string): StorageError =>
  locked(
    directory,
    "a process that does not answer. If it was killed, it ends once its last write has reached the disk"
  )

const shared: Record<symbol, Set<string> | undefined> = globalThis as never

/**
 * The addresses of the lock sockets that this thread holds. The set is stored on `globalThis`,
 * because a program may also load the copy of this module in `titan-raft/promise`.
 */
const own = shared[Symbol.for("titan-raft/lockedDirectories")] ??= new Set()

/** The sockets of this thread whose servers have begun to stop. */
const stopping = shared[Symbol.for("titan-raft/stoppingDirectories")] ??= new Set()

/** A stopping server appends this text to the pid that it sends on its lock socket. */
const stoppingMark = " (stopping)"

interface Holder {
  readonly description: string
  readonly isStopping: boolean
}

/**
 * Describes the holder of the lock for a message. A holder with this process's pid may still be
 * somebody else: another thread, or a process in a container that shares the network and thus the
 * socket names.
 */
const describeHolder = (address: string, pid: string): string =>
  own.has(address)
    ? `this process itself (${pid})`
    : pid === String(process.pid)
    ? `process ${pid}, in another container or thread`
    : `process ${pid}`

const parseHolder = (address: string, answer: string): Holder => ({
  description: describeHolder(address, answer.replace(stoppingMark, "")),
  isStopping: answer.endsWith(stoppingMark)
})

/** Asks the holder of the socket for its pid. Returns none if there is no holder, or if it ends. */
const askHolder = (address: string): Effect.Effect<Option.Option<Holder>> =>
  Effect.callback((resume) => {
    let answer = ""
    const socket = Net.connect({ path: address })
    socket.setEncoding("latin1")
    socket.on("data", (text: string) => {
      answer = (answer + text).slice(0, 20)
    })
    socket.on("error", () => resume(Effect.succeedNone))
    socket.on(
      "end",
      () => resume(answer === "" ? Effect.succeedNone : Effect.succeedSome(parseHolder(address, answer)))
    )
    return Effect.sync(() => socket.destroy())
  })

/** Like `askHolder`, but fails if the holder neither answers nor ends. */
const findHolder = (directory: string, address: string): Effect.Effect<Option.Option<Holder>, StorageError> =>
  Effect.raceFirst(
    askHolder(address),
    Effect.gen(function*() {
      yield* Effect.sleep(reportedMs)
      yield* reportWait(directory)
      yield* Effect.sleep(lockHolderMs - reportedMs)
      return yield* silent(directory)
    })
  )

const addressOf = ({ dev, ino }: Fs.Stats): string => `\0titan-storage/${dev}:${ino}`

/**
 * Returns the address of the directory's lock socket. Returns `undefined` if the directory can't be
 * read, and on systems without abstract sockets.
 */
const findAddress = (directory: string): string | undefined => {
  try {
    return process.platform === "linux" ? addressOf(Fs.statSync(directory)) : undefined
  } catch {
    return undefined
  }
}

/**
 * Waits until the holder of the directory's lock answers or ends. A killed process doesn't answer,
 * but keeps the lock until its last write has reached the disk. Does nothing if the directory can't
 * be read.
 */
export const awaitKilled = (directory: string): Effect.Effect<void, StorageError> =>
  Effect.suspend(() => {
    const address = findAddress(directory)
    return address === undefined ? Effect.void : Effect.asVoid(findHolder(Path.resolve(directory), address))
  })

/** Tells processes that wait for the directory that this one will soon unlock it. */
export const announceStop = (directory: string): void => {
  const address = findAddress(directory)
  if (address !== undefined && own.has(address)) stopping.add(address)
}

/** Listens on the socket. Returns none if another process holds it. */
const listen = (directory: string, address: string): Effect.Effect<Option.Option<Net.Server>, StorageError> =>
  Effect.callback((resume) => {
    const server = Net.createServer((socket) => {
      socket.on("error", () => socket.destroy())
      socket.end(`${process.pid}${stopping.has(address) ? stoppingMark : ""}`, () => socket.destroy())
    })
    server.once("error", (error: NodeJS.ErrnoException) =>
      resume(
        error.code === "EADDRINUSE"
          ? Effect.succeedNone
          : Effect.fail(File.failure("lock", directory, error))
      ))
    // Without `exclusive`, a worker of node:cluster would share the socket with its parent and
    // siblings.
    server.listen({ path: address, exclusive: true }, () => {
      server.unref()
      own.add(address)
      server.once("close", () => {
        own.delete(address)
        stopping.delete(address)
      })
      resume(Effect.succeedSome(server))
    })
  })

const stopListening = (server: Option.Option<Net.Server>): Effect.Effect<void> =>
  Option.isNone(server)
    ? Effect.void
    : Effect.callback((resume) => {
      server.value.close(() => resume(Effect.void))
    })

/**
 * Linux type numbers of local file systems: ext4, XFS, btrfs, ZFS, F2FS, bcachefs, overlayfs, tmpfs
 * and ramfs.
 */
const localTypes: ReadonlySet<number> = new Set([
  0xef53,
  0x58465342,
  0x9123683e,
  0x2fc12fc1,
  0xf2f52010,
  0xca451a4e,
  0x794c7630,
  0x01021994,
  0x858458f6
])

/** Returns true if other machines may share the directory, for example over NFS or SMB. */
const isShared = (directory: string): boolean => {
  try {
    return !localTypes.has(Fs.statfsSync(directory).type >>> 0)
  } catch {
    return true
  }
}

/**
 * Reports that flock(1) did not work. Other machines are then not locked out, which matters only if
 * they share the directory.
 */
const reportNoFlock = (directory: string, why: string): Effect.Effect<void> =>
  Effect.suspend(() => {
    const line = isShared(directory)
      ? Effect.logWarning(
        "other machines may share this directory, and it could not be locked against them: install flock(1) from util-linux or busybox, and check that the file server supports locks"
      )
      : Effect.logDebug("the directory is locked by a socket only")
    return Effect.annotateLogs(line, { directory, problem: why })
  })

/** Takes an flock on `fd`, and returns false if another process has it. */
const tryFlock = (directory: string, fd: number): Effect.Effect<boolean> =>
  Effect.callback((resume) => {
    const child = spawn("flock", ["-n", "3"], { stdio: ["ignore", "ignore", "pipe", fd] })
    let problem = ""
    child.stderr?.setEncoding("utf8").on("data", (text: string) => void (problem += text))
    const notTaken = (why: string) => resume(Effect.as(reportNoFlock(directory, why), true))
    child.once("error", ({ message }) => notTaken(message))
    child.once("close", (code) => {
      if (code === 0) return resume(Effect.succeed(true))
      // busybox exits with 1 both for a held lock and for an error, but prints only for an error.
      if (code === 1 && problem === "") return resume(Effect.succeed(false))
      notTaken(`flock(1) ended with ${code}: ${problem.trim()}`)
    })
  })

/** The pause between two attempts to take an flock, in milliseconds. */
const retryMs = 500

/**
 * Takes an flock on `fd`. Retries for `lockHolderMs`, because the holder may be about to end, and
 * unlike the socket, an flock offers no way to ask the holder. `holder` describes the holder for
 * the error message.
 */
const flock = Effect.fnUntraced(function*(directory: string, fd: number, holder: string) {
  for (let waitedMs = 0; !(yield* Effect.uninterruptible(tryFlock(directory, fd))); waitedMs += retryMs) {
    if (waitedMs >= lockHolderMs) return yield* locked(directory, holder)
    if (waitedMs === reportedMs) yield* reportWait(directory)
    yield* Effect.sleep(retryMs)
  }
})

/**
 * Opens the file `lock`. If the disk is too full to create it, returns none instead of failing, so
 * that a server that already has data can still start.
 */
const openLockFile = (directory: string) =>
  Effect.acquireRelease(
    File.open(Path.join(directory, lockName), Fs.constants.O_RDWR | Fs.constants.O_CREAT).pipe(
      Effect.asSome,
      Effect.catchIf(
        ({ reason }) => reason === "DiskFull",
        ({ message }) => Effect.as(reportNoFlock(directory, message), Option.none<number>())
      )
    ),
    (fd) => Option.isSome(fd) ? File.close(fd.value) : Effect.void
  )

const lockLinux = Effect.fnUntraced(function*(directory: string) {
  const fd = yield* Effect.acquireRelease(File.open(directory, "r"), File.close)
  const address = addressOf(yield* Effect.sync(() => Fs.fstatSync(fd)))
  const holder = yield* findHolder(directory, address)
  const server = yield* Effect.acquireRelease(listen(directory, address), stopListening)
  if (Option.isNone(server)) {
    return yield* locked(directory, Option.getOrUndefined(holder)?.description ?? "a process that has just started")
  }
  yield* flock(directory, fd, "a process in another container, or one that holds an flock on it")
  if (!isShared(directory)) return
  const file = yield* openLockFile(directory)
  if (Option.isNone(file)) return
  yield* flock(
    directory,
    file.value,
    `a process on another machine, or one that holds an flock on its file ${lockName}`
  )
})

const lockOtherSystems = (directory: string) => {
  const exclusively = process.platform === "win32" ? 0x10000000 : 0x20
  const { O_CREAT, O_NONBLOCK = 0, O_RDWR } = Fs.constants
  const path = Path.join(directory, lockName)
  const open = Effect.callback<number, StorageError>((resume) => {
    Fs.open(path, O_RDWR | O_CREAT | O_NONBLOCK | exclusively, 0o600, (error, fd) => {
      if (error === null) return resume(Effect.succeed(fd))
      const isHeld = error.code === "EAGAIN" || error.code === "EBUSY"
      resume(Effect.fail(isHeld ? locked(directory, "another process") : File.failure("lock", path, error)))
    })
  })
  return Effect.acquireRelease(open, File.close)
}

/**
 * Locks the existing `directory` until the scope closes. Fails with reason "Locked" while another
 * process or layer holds it.
 */
export const lock = (directory: string): Effect.Effect<void, StorageError, Scope.Scope> =>
  process.platform === "linux" ? lockLinux(directory) : Effect.asVoid(lockOtherSystems(directory))

/**
 * Finds the holder on systems other than Linux, where only an attempt to lock the directory shows
 * that there is one.
 */
const probeHolder = (directory: string): Effect.Effect<Option.Option<Holder>> =>
  Effect.match(Effect.scoped(lockOtherSystems(directory)), {
    onSuccess: () => Option.none(),
    onFailure: ({ reason }) =>
      reason === "Locked" ? Option.some({ description: "another process", isStopping: false }) : Option.none()
  })

/** The pause between two checks whether the lock is still held, in milliseconds. */
const askAgainMs = 100

/**
 * Waits until no process holds the directory's lock, because supervisors such as pm2 start a new
 * process before they stop the old one. Fails after `lockHolderMs`, unless the holder has begun to
 * stop by then. Returns true if the directory had a holder.
 */
export const awaitFree = Effect.fnUntraced(function*(given: string): Effect.fn.Return<boolean, StorageError> {
  const directory = Path.resolve(given)
  const address = findAddress(directory)
  const hasLockFile = process.platform !== "linux" && Fs.existsSync(Path.join(directory, lockName))
  if (address === undefined && !hasLockFile) return false
  const ask = address === undefined ? probeHolder(directory) : findHolder(directory, address)
  const clock = yield* Clock.Clock
  const beganMs = monotonicMs(clock)
  let isReported = false
  let isOverdue = false
  for (let isFirst = true;; isFirst = false) {
    const holder = Option.getOrUndefined(yield* ask)
    const waitedMs = monotonicMs(clock) - beganMs
    if (holder === undefined) return !isFirst || waitedMs >= askAgainMs
    const isOwn = address !== undefined && own.has(address)
    if (!holder.isStopping && (isOwn || waitedMs >= lockHolderMs)) return yield* locked(directory, holder.description)
    if (!isReported && waitedMs >= reportedMs) {
      isReported = true
      yield* reportWait(directory)
    } else if (!isOverdue && waitedMs >= lockHolderMs) {
      isOverdue = true
      yield* Effect.logWarning(`${holder.description} is stopping: waits until it has left ${directory}`)
    }
    yield* Effect.sleep(askAgainMs)
  }
})
