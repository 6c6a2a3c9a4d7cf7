/**
 * Derives the states of a disk after a power loss at any point of a series of changes: with all,
 * none or some of the unsynced changes.
 */
import { applyChange, type Change, type Image } from "./storageDirectory.ts"

interface Contents {
  now: Buffer
  durable: Buffer
}

/** The files of one directory by name, in their current and in their synced state. */
class Disk {
  #names = new Map<string, Contents>()
  #durableNames = new Map<string, Contents>()
  /** Deleted names that a crash may bring back. */
  #deleted: Array<string> = []
  readonly #directory: string

  constructor(directory: string, image: Image) {
    this.#directory = directory
    for (const [name, bytes] of image) {
      const contents = { now: bytes, durable: bytes }
      this.#names.set(name, contents)
      this.#durableNames.set(name, contents)
    }
  }

  apply(change: Change): void {
    const contents = this.#names.get(change.name)
    switch (change._tag) {
      case "Create":
        this.#names.set(change.name, { now: Buffer.alloc(0), durable: Buffer.alloc(0) })
        return
      case "Write":
      case "Truncate":
        if (contents !== undefined) contents.now = written(contents.now, change)
        return
      case "Rename":
      case "Delete":
        this.#names.delete(change.name)
        if (change._tag === "Delete") this.#deleted.push(change.name)
        if (change._tag === "Rename" && contents !== undefined) this.#names.set(change.to, contents)
        return
      case "Sync":
        if (contents !== undefined) contents.durable = contents.now
        if (change.name !== this.#directory) return
        this.#durableNames = new Map(this.#names)
        this.#deleted = []
    }
  }

  durable(): Image {
    return new Map([...this.#durableNames].map(([name, { durable }]) => [name, durable]))
  }

  /**
   * Yields the possible states after a power loss. Names and bytes are current or as of the last
   * sync, or only one of several deletions is durable.
   */
  *images(): Generator<Image> {
    const image = (names: ReadonlyMap<string, Contents>, bytes: keyof Contents): Image =>
      new Map([...names].map(([name, contents]) => [name, contents[bytes]]))
    const isSynced = [...this.#names.values()].every(({ durable, now }) => durable === now)
    const oneDeleted = this.#deleted.map((gone) => new Map([...this.#durableNames].filter(([name]) => name !== gone)))
    for (const names of [this.#names, this.#durableNames, ...oneDeleted]) {
      yield image(names, "now")
      if (!isSynced) yield image(names, "durable")
    }
  }
}

const written = (bytes: Buffer, change: Change): Buffer =>
  applyChange(new Map([[change.name, bytes]]), change).get(change.name) ?? bytes

const sectorBytes = 512

/**
 * Returns the first half of a write, for a power loss in the middle of it. Zeros end with a sector,
 * because they erase a torn record, and a sector has either its old or its new bytes.
 */
const halfOf = (change: Change & { readonly _tag: "Write" }): Change => {
  const { bytes, position } = change
  const half = bytes.length >> 1
  const length = bytes.some((byte) => byte !== 0) ? half : Math.max(0, half - (position + half) % sectorBytes)
  return { ...change, bytes: bytes.subarray(0, length) }
}

/**
 * The state of the disk after a crash that follows the first `changes` of a run. The last of them
 * may be incomplete.
 */
export interface PowerLoss {
  readonly image: Image
  readonly changes: number
  readonly what: string
}

/** Returns the state of the disk after the changes if everything unsynced is lost. */
export const durableAfter = (run: ReadonlyArray<Change>, directory: string, image: Image): Image => {
  const disk = new Disk(directory, image)
  for (const change of run) disk.apply(change)
  return disk.durable()
}

/** Returns every possible crash during changes of `directory`, which contained `image` before. */
export const powerLosses = (
  run: ReadonlyArray<Change>,
  directory: string,
  image: Image = new Map()
): ReadonlyArray<PowerLoss> => {
  const disk = new Disk(directory, image)
  const all: Array<PowerLoss> = []
  for (const [i, change] of run.entries()) {
    const note = (kind: string) => {
      for (const [j, found] of [...disk.images()].entries()) {
        all.push({ image: found, changes: i + 1, what: `change ${i}, ${kind} ${change.name}, image ${j}` })
      }
    }
    if (change._tag === "Write") {
      disk.apply(halfOf(change))
      note("half a Write of")
    }
    disk.apply(change)
    note(change._tag)
  }
  return all
}
