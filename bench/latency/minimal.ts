/**
 * The upper bound for Titan on this machine: three processes that make only the system calls which
 * replication needs, with the same number of bytes as Titan's messages. They have no log, no store,
 * no elections and no checks, and use Node's streams without Effect.
 *
 * ```
 * put: client ──► leader ──► both followers; all three write and sync; one answer is a majority
 * get: client ──► leader ──► both followers; one answer confirms the leader
 * ```
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { type ChildProcess, spawn } from "node:child_process"
import { constants, openSync, write, writeSync } from "node:fs"
import { connect, createServer, type Socket } from "node:net"
import { join } from "node:path"
import * as Directory from "../harness/directory.ts"
import * as Table from "../harness/table.ts"

/** The sizes of messages in bytes, for values of 256 bytes. */
const sizes = {
  put: { request: 290, answer: 14, entry: 300 },
  get: { request: 13, answer: 278, entry: 50 }
} as const

type Operation = keyof typeof sizes

const logBytes = 64 << 20

/** Returns a function that writes and syncs, into a file that is full of zeros, as Titan does. */
const log = (path: string) => {
  const { O_CREAT, O_DSYNC, O_RDWR } = constants
  const fd = openSync(path, O_RDWR | O_CREAT | O_DSYNC)
  writeSync(fd, new Uint8Array(logBytes), 0, logBytes, 0)
  let at = 0
  return (bytes: Uint8Array, done: () => void): void => {
    if (at + bytes.length > logBytes) at = 0
    write(fd, bytes, 0, bytes.length, at, done)
    at += bytes.length
  }
}

/** A message to a follower: its length, and whether to write it. */
const headBytes = 5

const follow = (path: string, onPort: (port: number) => void): void => {
  const persist = log(path)
  const server = createServer({ noDelay: true }, (socket) => {
    let data = Buffer.alloc(0)
    socket.on("data", (chunk: Buffer<ArrayBuffer>) => {
      data = data.length === 0 ? chunk : Buffer.concat([data, chunk])
      while (data.length >= headBytes && data.length >= headBytes + data.readUInt32BE(0)) {
        const end = headBytes + data.readUInt32BE(0)
        const answer = () => void socket.write(Buffer.alloc(30))
        if (data[4] === 1) persist(data.subarray(headBytes, end), answer)
        else answer()
        data = data.subarray(end)
      }
    })
  })
  server.listen(0, "127.0.0.1", () => onPort((server.address() as { readonly port: number }).port))
}

const lead = (path: string, followers: ReadonlyArray<number>, operation: Operation, onPort: (port: number) => void) => {
  const persist = log(path)
  const { answer, entry, request } = sizes[operation]
  const isPut = operation === "put"
  let waiting: Array<readonly [Socket, number]> = []
  let needed = 0
  let onMajority: (() => void) | undefined
  const heard = (): void => {
    if (--needed === 0) onMajority?.()
  }
  const peers = followers.map((port) => connect({ port, host: "127.0.0.1", noDelay: true }))
  // The later answer of a batch counts for nobody.
  let answers = 0
  for (const peer of peers) {
    peer.on("data", (chunk) => {
      for (let i = 0; i < chunk.length / 30; i++) {
        if (++answers % peers.length === 1) heard()
      }
    })
  }
  const start = (): void => {
    const batch = waiting
    waiting = []
    const bytes = isPut ? batch.reduce((sum, [, count]) => sum + count * entry, 0) : entry
    const message = Buffer.alloc(headBytes + bytes)
    message.writeUInt32BE(bytes)
    message[4] = isPut ? 1 : 0
    needed = isPut ? 2 : 1
    onMajority = () => {
      for (const [socket, count] of batch) socket.write(Buffer.alloc(count * answer))
      onMajority = undefined
      if (waiting.length > 0) start()
    }
    if (isPut) persist(message.subarray(headBytes), heard)
    for (const peer of peers) peer.write(message)
  }
  const server = createServer({ noDelay: true }, (socket) => {
    let left = 0
    socket.on("data", ({ length }) => {
      left += length
      const count = Math.floor(left / request)
      left %= request
      if (count > 0) waiting.push([socket, count])
      if (count > 0 && onMajority === undefined) start()
    })
  })
  server.listen(0, "127.0.0.1", () => onPort((server.address() as { readonly port: number }).port))
}

/** Keeps `inFlight` requests under way, and reports how many were answered per second. */
const load = (port: number, operation: Operation, connections: number, inFlight: number): void => {
  const { answer, request } = sizes[operation]
  let answered = 0
  for (let i = 0; i < connections; i++) {
    const socket = connect({ port, host: "127.0.0.1", noDelay: true })
    const ask = (count: number): void => void socket.write(Buffer.alloc(count * request))
    let left = 0
    let due = 0
    socket.on("data", ({ length }) => {
      left += length
      const count = Math.floor(left / answer)
      left %= answer
      answered += count
      due += count
      // One client sends the next requests together.
      if (connections > 1 || due === inFlight) {
        ask(due)
        due = 0
      }
    })
    socket.on("connect", () => ask(inFlight / connections))
  }
  setTimeout(() => {
    const before = answered
    const beganMs = performance.now()
    setTimeout(() => {
      process.stdout.write(`${1000 * (answered - before) / (performance.now() - beganMs)}\n`)
    }, 3000)
  }, 2000)
}

const [role, ...args] = process.argv.slice(2)
const say = (port: number): void => void process.stdout.write(`${port}\n`)
if (role === "minimal-follower") follow(args[0] ?? "", say)
if (role === "minimal-leader") lead(args[0] ?? "", args.slice(2).map(Number), args[1] as Operation, say)
if (role === "minimal-client") load(Number(args[0]), args[1] as Operation, Number(args[2]), Number(args[3]))

/** Starts a process of this file, and returns the number that it prints. */
const start = (...all: ReadonlyArray<string | number>) =>
  Effect.map(
    Effect.acquireRelease(
      Effect.sync(() =>
        spawn(process.execPath, [import.meta.filename, ...all.map(String)], { stdio: ["ignore", "pipe", "inherit"] })
      ),
      (child) => Effect.sync(() => void child.kill("SIGKILL"))
    ),
    (child: ChildProcess) =>
      Effect.callback<number>((resume) => {
        child.stdout?.once("data", (text) => resume(Effect.succeed(Number(text))))
      })
  )

/** Starts the three processes, and returns the leader's port. */
const startServers = Effect.fnUntraced(function*(operation: Operation) {
  const root = yield* Directory.make
  const followers = [
    yield* yield* start("minimal-follower", join(root, "1")),
    yield* yield* start("minimal-follower", join(root, "2"))
  ]
  return yield* yield* start("minimal-leader", join(root, "0"), operation, ...followers)
})

/** Starts the three processes. Returns a function that sends one request and awaits its answer. */
export const oneAtATime = Effect.fnUntraced(function*(operation: Operation) {
  const port = yield* startServers(operation)
  const socket = yield* Effect.acquireRelease(
    Effect.sync(() => connect({ port, host: "127.0.0.1", noDelay: true })),
    (opened) => Effect.sync(() => void opened.destroy())
  )
  const request = Buffer.alloc(sizes[operation].request)
  return (): Promise<unknown> => new Promise((resolve) => socket.once("data", resolve).write(request))
})

const rate = Effect.fnUntraced(function*(operation: Operation, isUnary: boolean, inFlight: number) {
  const leader = yield* startServers(operation)
  const clients = isUnary ? Math.min(4, inFlight) : 1
  const connections = isUnary ? Math.min(12, inFlight / clients) : 1
  const each = connections * Math.max(1, Math.round(inFlight / clients / connections))
  const running = yield* Effect.forEach(
    Array.from({ length: clients }),
    () => start("minimal-client", leader, operation, connections, each)
  )
  const rates = yield* Effect.all(running, { concurrency: "unbounded" })
  return rates.reduce((sum, one) => sum + one, 0)
}, Effect.scoped)

const rows = [
  ["put", false, [1, 16, 64, 256, 1000]],
  ["get", false, [64, 256]],
  ["put", true, [1, 64, 1000]],
  ["get", true, [64, 256]]
] as const

export const bench = Effect.gen(function*() {
  const measured: Array<{ readonly name: string; readonly perSecond: number }> = []
  for (const [operation, isUnary, counts] of rows) {
    for (const inFlight of counts) {
      const name = `${isUnary ? "unary-" : ""}${operation}-${inFlight}`
      const perSecond = yield* rate(operation, isUnary, inFlight)
      measured.push({ name, perSecond })
      yield* Console.log(name.padEnd(16), Table.cell(perSecond, 10))
    }
  }
  return { rows: measured }
})
