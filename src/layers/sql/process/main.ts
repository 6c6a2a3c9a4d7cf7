/**
 * The program that runs one connection of SQLite for a server. Node can't interrupt a statement,
 * not even by ending its worker thread. Only a process can be stopped at a time limit.
 */
import { Buffer } from "node:buffer"
import { readSync, writeSync } from "node:fs"
import { Worker } from "node:worker_threads"
import { type Answer, type Call, Frames, holdUpMs, passedOver, perform, toFrame } from "../engine/Calls.ts"
import { Writer } from "../statements/Writer.ts"
import { addStatements, open, type Opened, type Opening, type Role } from "./Roles.ts"

const [input, output, lifeline] = [3, 4, 5]

// A terminal and systemd send these to all processes, and the server still needs this one to stop.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => {})

// Ends this process when the server has ended, even in the middle of a statement.
new Worker(
  `try { require("node:fs").readSync(${lifeline}, new Uint8Array(1)) } finally { process.kill(process.pid, "SIGKILL") }`,
  { eval: true, execArgv: [] }
).unref()

// At a normal exit, the writer's connection would copy uncommitted pages into the main file.
process.on("exit", () => process.kill(process.pid, "SIGKILL"))

addStatements(Writer)

let opening: Opening | undefined
let opened: Opened<Role> | undefined

const timed = (call: Call): Answer => {
  const beganMs = performance.now()
  return { ...perform(() => opened ??= open(opening as Opening), call), ms: performance.now() - beganMs }
}

const frames = new Frames<Opening | Call>()
const piece = Buffer.allocUnsafe(256 << 10)
for (let length; (length = readSync(input, piece)) > 0;) {
  let spentMs = 0
  for (const message of frames.add(Buffer.from(piece.subarray(0, length)))) {
    if ("role" in message) opening = message
    else {
      const answer = message.canWait === true && spentMs > holdUpMs ? passedOver : timed(message)
      if (message.canWait === true) spentMs += answer.ms ?? 0
      const frame = toFrame(answer)
      for (let at = 0; at < frame.length;) at += writeSync(output, frame, at)
    }
  }
}
process.kill(process.pid, "SIGKILL")
