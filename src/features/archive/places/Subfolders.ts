/**
 * Spreads an archive's snapshots and log objects over subfolders, by log index. A file system can't
 * start a listing at a given name, so with one large folder, every listing would have to read all
 * names.
 *
 * Only objects with hashes in their names go into subfolders, because Titan 0.3.0 must still find
 * the others. An archive in an S3 bucket creates no subfolders. But Titan reads objects with and
 * without subfolders in both kinds of archive, because operators copy archives between directories
 * and buckets.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Pull from "effect/Pull"
import * as Stream from "effect/Stream"
import type { Archive, ArchiveError, Listed } from "../Archive.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"

type List = Stream.Stream<Listed, ArchiveError>

/**
 * The number of folder levels below `by-index`, the root of the subfolders. Each folder on the
 * lowest level holds the objects for 10,000 consecutive indices.
 */
export const depth = 3

const rootOf = (folder: string): string => `${folder}/by-index`

const folderOf = (name: string): string => name.slice(0, Math.max(0, name.lastIndexOf("/")))

const nest = (folder: string, name: string): string | undefined => {
  const found = name.startsWith(`${folder}/`) ? /^(\d{5})(\d{3})(\d{3}).*/.exec(name.slice(folder.length + 1)) : null
  return found === null ? undefined : [rootOf(folder), ...found.slice(1), found[0]].join("/")
}

/** Returns the path at which a directory stores a new object. */
export const pathOf = (name: string): string => {
  const folder = folderOf(name)
  return ObjectNames.isIndexed(folder) && ObjectNames.hasProof(name) ? nest(folder, name) ?? name : name
}

interface Cursor {
  readonly pull: Pull.Pull<ReadonlyArray<Listed>, ArchiveError>
  waiting: ReadonlyArray<Listed>
  hasEnded: boolean
}

/**
 * Returns the next page of several sorted lists, merged. The page ends at the lowest of the last
 * names read from each list, because a list's next page may have any name after that.
 */
const nextPage = Effect.fnUntraced(function*(cursors: ReadonlyArray<Cursor>) {
  for (const cursor of cursors) {
    if (cursor.hasEnded || cursor.waiting.length > 0) continue
    cursor.waiting = yield* Pull.catchDone(cursor.pull, () => Effect.succeed([]))
    cursor.hasEnded = cursor.waiting.length === 0
  }
  const [end = ""] = cursors.flatMap(({ waiting }) => waiting.at(-1)?.name ?? []).toSorted()
  const page = cursors.flatMap(({ waiting }) => waiting.filter(({ name }) => name <= end))
    .toSorted((a, b) => a.name < b.name ? -1 : 1)
    .filter(({ name }, i, all) => name !== all[i - 1]?.name)
  for (const cursor of cursors) cursor.waiting = cursor.waiting.filter(({ name }) => name > end)
  return [page, page.length === 0 ? Option.none() : Option.some(cursors)] as const
})

const inOrder = (lists: ReadonlyArray<List>): List =>
  Stream.unwrap(Effect.map(Effect.forEach(lists, (list) => Stream.toPull(list)), (pulls) => {
    const cursors: ReadonlyArray<Cursor> = pulls.map((pull) => ({ pull, waiting: [], hasEnded: false }))
    return Stream.paginate(cursors, nextPage)
  }))

/**
 * The operations that a directory or bucket provides for objects in subfolders. `root` is the
 * folder `by-index`, which contains all subfolders.
 */
export interface Tree {
  readonly exists: (root: string) => Effect.Effect<boolean, ArchiveError>
  /** Lists the paths of all objects below `root` that sort after `after`, in order. */
  readonly list: (root: string, after: string) => List
  readonly remove: Archive["Service"]["remove"]
}

/**
 * Returns an archive that adds the objects in subfolders to those of `flat`, named as if there were
 * no subfolders.
 */
export const including = (flat: Archive["Service"], tree: Tree): Archive["Service"] => {
  const mayBeNested = (name: string): Effect.Effect<boolean, ArchiveError> =>
    pathOf(name) === name ? Effect.succeed(false) : tree.exists(rootOf(folderOf(name)))

  const getEither = (name: string): Stream.Stream<Uint8Array, ArchiveError> => {
    let hasBegun = false
    return flat.get(pathOf(name)).pipe(
      Stream.tap(() => Effect.sync(() => hasBegun = true)),
      Stream.catch((error) => error.reason === "Missing" && !hasBegun ? flat.get(name) : Stream.fail(error))
    )
  }

  const listNested = (folder: string, after = ""): List =>
    tree.list(rootOf(folder), nest(folder, after) ?? "").pipe(
      Stream.map(({ name: path, sizeBytes }) => {
        const name = folder + path.slice(path.lastIndexOf("/"))
        return name > after && pathOf(name) === path ? { name, sizeBytes } : undefined
      }),
      Stream.filter((one): one is Listed => one !== undefined)
    )

  return {
    ...flat,
    get: (name) => Stream.unwrap(Effect.map(mayBeNested(name), (may) => may ? getEither(name) : flat.get(name))),
    list: (folder, after) =>
      Stream.unwrap(Effect.gen(function*() {
        const hasTree = ObjectNames.isIndexed(folder) && (yield* tree.exists(rootOf(folder)))
        return hasTree ? inOrder([flat.list(folder, after), listNested(folder, after)]) : flat.list(folder, after)
      })),
    remove: Effect.fnUntraced(function*(name) {
      if (yield* mayBeNested(name)) yield* tree.remove(pathOf(name))
      yield* flat.remove(name)
    })
  }
}
