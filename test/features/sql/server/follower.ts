/** Prepares a leader and a follower with a small database, for the tests of a replica. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import Fs from "node:fs"
import { opened } from "../engine/opened.ts"
import { contentOfFile } from "../engine/plain.ts"
import { numbers } from "../engine/work.ts"
import { newPath, start, type Stored } from "./rig.ts"

/** The tables have the pages 2 and 3. */
export const schema = "create table t (n); create table quiet (n); insert into quiet values ('a quiet row')"

export const large = (letter: string): string =>
  `${numbers(200)} insert into t select printf('%.3500c', '${letter}') from n`

/** Returns a leader with five commands, and what a follower with its log has stored. */
export const prepared = Effect.map(newPath, (path) => {
  const leader = opened(schema)
  for (const n of [2, 3, 4, 5]) leader.write(`insert into t values (${n})`)
  const stored: Stored = { path, log: leader.log }
  const isRight = Effect.sync(() => {
    leader.flush()
    assert.deepEqual(contentOfFile(path), contentOfFile(leader.path))
  })
  return { leader, path, stored, isRight }
})

/** Adds a running follower, with a snapshot of entry 3 and an empty WAL. */
export const running = Effect.gen(function*() {
  const given = yield* prepared
  const server = yield* start(given.stored)
  yield* server.applyTo(3)
  yield* server.takeSnapshot
  yield* server.catchUp
  yield* server.replica.pages.checkpoint
  return { ...given, ...server }
})

/** Returns a function that tells whether the file is still the same one. */
export const marked = (path: string): () => boolean => {
  Fs.linkSync(path, `${path}.mark`)
  return () => Fs.statSync(path).ino === Fs.statSync(`${path}.mark`).ino
}
