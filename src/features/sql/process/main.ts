/**
 * The program that runs one connection of SQLite for a server. Node can't interrupt a statement,
 * not even by ending its worker thread. Only a process can be stopped at a time limit.
 */
import { Buffer } from "node:buffer"
import { readSync, writeSync } from "node:fs"
import { Worker } from "node:worker_threads"
import {
  type Answer,
  answerToFrame,
  type Call,
  Frames,
  holdUpMs,
  passedOver,
  perform,
  toFrame
} from "../engine/ProcessCalls.ts"
import { type Additions, type Returned, withCall } from "../engine/UserFunctions.ts"
import { addStatements, open, type Opened, type Opening, type Role } from "./ConnectionKinds.ts"

const input = 3
const output = 4
const lifeline = 5
const callbacks = 6

// A terminal and systemd send these signals to all processes. Ignore them, because the server still
// needs this process while it shuts down.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => {})

// Ends this process when the server has ended, even in the middle of a statement.
new Worker(
  `try { require("node:fs").readSync(${lifeline}, new Uint8Array(1)) } finally { process.kill(process.pid, "SIGKILL") }`,
  { eval: true, execArgv: [] }
).unref()

// Turn every exit into a kill. At a normal exit, SQLite would checkpoint the connection that runs
// the leader's writes, and so copy pages that the Raft log hasn't committed into the main file.
process.on("exit", () => process.kill(process.pid, "SIGKILL"))

// Write the cache of `NODE_COMPILE_CACHE` now. Node would write it only at a normal exit, which
// this process never has. Deno lacks this function.
process.getBuiltinModule("node:module").flushCompileCache?.()

const send = (pipe: number, frame: Buffer): void => {
  for (let at = 0; at < frame.length;) at += writeSync(pipe, frame, at)
  // Collect garbage after a large frame. Each part of a large transaction leaves copies of its
  // bytes, and V8 would let 64 MiB of them pile up.
  if (frame.length > 64 << 10) globalThis.gc?.({ type: "minor" })
}

const piece = Buffer.allocUnsafe(256 << 10)

/** Blocks until bytes arrive, and returns the messages that they complete. */
const receive = <A>(pipe: number, frames: Frames<A>): Array<A> => {
  const length = readSync(pipe, piece)
  if (length === 0) process.kill(process.pid, "SIGKILL")
  return frames.add(Buffer.from(piece.subarray(0, length)))
}

const results = new Frames<Returned>()

const callServer: Additions["call"] = (...request) => {
  send(callbacks, toFrame(request))
  for (;;) for (const returned of receive(callbacks, results)) return returned
}

let opening: Opening | undefined
let opened: Opened<Role> | undefined

const timed = (call: Call): Answer => {
  const beganMs = performance.now()
  return { ...perform(() => opened ??= open(opening as Opening), call), ms: performance.now() - beganMs }
}

const serve = async (): Promise<never> => {
  const frames = new Frames<Opening | Call>()
  for (;;) {
    let spentMs = 0
    for (const message of receive(input, frames)) {
      if ("role" in message) {
        if (message.role === "Statements") addStatements((await import("../legacy/Writer.ts")).Writer)
        opening = withCall(message, callServer)
        continue
      }
      const answer = message.canWait === true && spentMs > holdUpMs ? passedOver : timed(message)
      if (message.canWait === true) spentMs += answer.ms ?? 0
      send(output, answerToFrame(answer))
      // Collect garbage after a slow call, to free the rows that it has recorded for watches.
      if ((answer.ms ?? 0) > 500) globalThis.gc?.()
    }
  }
}

// The build makes a script of this module, and a script can't use `await` at its top level.
void serve()
