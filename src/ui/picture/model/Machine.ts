/** Rebuilds a state machine's state from its recorded paths, such as `machine.accounts.anna`. */
import type { Json } from "../../../testing/picture/Recording.ts"

interface Tree {
  [name: string]: Json | Tree
}

export const isMachine = (path: string): boolean => /^machine(?:$|[.[])/.test(path)

/** Returns the names in a path. Names with a dot are quoted, as in `machine["a.b"].c`. */
export const namesIn = (path: string): ReadonlyArray<string> =>
  [...path.matchAll(/\.([^.[\]"]+)|\[("(?:[^"\\]|\\.)*")\]/g)].map(([, plain, quoted]) => {
    if (quoted === undefined) return plain ?? ""
    const name: unknown = JSON.parse(quoted)
    return String(name)
  })

const isTree = (value: Json | Tree | undefined): value is Tree =>
  typeof value === "object" && value !== null && !Array.isArray(value)

/** Returns the state machine's state within a server's `state`, if that was recorded. */
export const machineOf = (state: ReadonlyMap<string, Json>): Json | undefined => {
  // The tree has no prototype, so that a user's field may have any name, even `__proto__`.
  const root: Tree = Object.create(null)
  let isKnown = false
  for (const [path, value] of state) {
    if (!isMachine(path)) continue
    isKnown = true
    const names = ["machine", ...namesIn(path)]
    const last = names.pop() ?? "machine"
    let tree = root
    for (const name of names) {
      const inner = tree[name]
      tree = isTree(inner) ? inner : tree[name] = Object.create(null)
    }
    tree[last] = value
  }
  return isKnown ? root["machine"] : undefined
}
