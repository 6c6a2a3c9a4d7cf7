/**
 * Gathers the converted entries of a large map into *blocks* (`Tree.ts`), which need no array for
 * each entry, and are written as columns (`Columns.ts`).
 */
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import { describe } from "../encoding/SchemaLayout.ts"
import { rowsMax, rowsMin } from "./Columns.ts"
import type { Compiler, Run, Work } from "./Conversion.ts"
import { Block } from "./Tree.ts"

/**
 * Returns true if the values of this schema are stored in blocks. That depends only on its layout,
 * because servers with the same layout compare their hashes. So it is true for every list of pairs,
 * with which a release may replace a map.
 *
 * It is false if the pairs have untyped values, as of `Schema.Unknown`. A class instance there may
 * be restored as its JSON. Both have the same tokens, and so the same hash, but not the same shape.
 */
const suits = (ast: SchemaAST.AST): boolean => {
  const { nodes } = describe(Schema.make(ast))
  const [list] = nodes
  const pair = list?._tag === "Array" && list.elements.length === 0 ? nodes[list.rest[0] ?? -1] : undefined
  const isPair = pair?._tag === "Array" && pair.elements.length === 2 && pair.rest.length === 0
  return isPair && !nodes.some((node) => node._tag === "Leaf" && node.type === "JSON")
}

/** Returns a function that tells whether a pass writes the values of a schema in blocks. */
export const test = ({ isStored, isWriting }: Compiler, ast: SchemaAST.AST): (run: Run) => boolean => {
  let isSuited: boolean | undefined
  return (run) => isStored && isWriting && run.usesBlocks === true && (isSuited ??= suits(ast))
}

/** Builds the tree of a map: an array of blocks, and of the entries that fill no block. */
export class Gatherer {
  readonly #run: Run
  readonly #items: Array<unknown> = []
  #keys: Array<unknown> = []
  #values: Array<unknown> = []

  constructor(run: Run) {
    this.#run = run
  }

  #flush(): void {
    const keys = this.#keys
    const values = this.#values
    if (keys.length < rowsMin) keys.forEach((key, i) => this.#items.push([key, values[i]]))
    else {
      this.#items.push(new Block(keys, values))
      this.#run.hasBlocks = true
    }
    this.#keys = []
    this.#values = []
  }

  add(item: unknown): void {
    if (Array.isArray(item) && item.length === 2 && 0 in item && 1 in item) {
      this.#keys.push(item[0])
      if (this.#values.push(item[1]) === rowsMax) this.#flush()
    } else {
      this.#flush()
      this.#items.push(item)
    }
  }

  end(): unknown {
    this.#flush()
    return this.#items.slice()
  }
}

/** Lists the items of a map's tree, with the pairs of each block in its place. */
export function* opened(items: ReadonlyArray<unknown>): Generator<unknown, void> {
  for (const item of items) {
    if (!(item instanceof Block)) yield item
    else for (let i = 0; i < item.keys.length; i++) yield [item.keys[i], item.values[i]]
  }
}

/** Gathers a list of converted pairs into blocks. */
export function* gathered(items: ReadonlyArray<unknown>, run: Run): Work {
  const gatherer = new Gatherer(run)
  for (const item of items) {
    gatherer.add(item)
    if (run.pace.isDue(0.1)) yield
  }
  return gatherer.end()
}
