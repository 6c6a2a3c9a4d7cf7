/**
 * Refuses options that a function does not have.
 *
 * A misspelt option, such as `if-revision` instead of `ifRevision`, may have been meant as a
 * condition or a limit. Without this check, the function would ignore it and do more than its
 * caller wanted. TypeScript finds such a mistake only in object literals.
 */

/**
 * The names of all options of type `O`. The compiler refuses a list that lacks one, or that has one
 * more.
 */
export type Names<O> = { readonly [Name in keyof O]-?: true }

const inWords = (names: ReadonlyArray<string>): string =>
  names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`

/** Normalizes case and punctuation, so that `if-revision` and `ifRevision` give the same text. */
const plain = (name: string): string => name.replaceAll(/[^\p{L}\p{N}]/gu, "").toLowerCase()

/**
 * Returns the Levenshtein distance: how many letters to insert, delete or replace to turn one text
 * into the other.
 */
const distance = (a: string, b: string): number => {
  let above = Array.from({ length: b.length + 1 }, (_, j) => j)
  for (const [i, letter] of [...a].entries()) {
    const row = [i + 1]
    for (let j = 0; j < b.length; j++) {
      const replaced = (above[j] ?? 0) + (letter === b[j] ? 0 : 1)
      row.push(Math.min(replaced, (above[j + 1] ?? 0) + 1, (row[j] ?? 0) + 1))
    }
    above = row
  }
  return above[b.length] ?? 0
}

/**
 * Like `distance`, but returns 1 if `name` begins with `given`, as `timeoutMs` begins with
 * `timeout`. Also returns 1 if `given` extends a long name, as `backupDirectory` does `backupDir`.
 */
const apart = (given: string, name: string): number =>
  (given.length > 2 && name.startsWith(given)) || (name.length > 6 && given.startsWith(name))
    ? 1
    : distance(given, name)

/** Returns the name most similar to `given`, if it is similar enough. The shorter wins a tie. */
export const nearest = (given: string, names: ReadonlyArray<string>): string | undefined => {
  const ranked = names
    .map((name) => ({ name, apart: apart(plain(given), plain(name)) }))
    .toSorted((a, b) => a.apart - b.apart || a.name.length - b.name.length)
  const [first] = ranked
  return first !== undefined && first.apart <= plain(given).length * 0.4 ? first.name : undefined
}

/**
 * If a function has more options than this, the error message suggests a similar name, if there is
 * one, instead of listing all options. A long list would hide the one that the caller wants.
 */
const listedMax = 20

/**
 * Returns an error message for the first option in `given` that is not in `names`, or `undefined`.
 *
 * **Details**
 *
 * An option that is `undefined` counts as absent, as everywhere. `what` is the subject of the
 * message, such as "a watch".
 */
export const problem = <O extends object>(
  given: O,
  names: Names<NoInfer<O>>,
  what: string
): string | undefined => {
  const unknown = Object.entries(given).find(([name, value]) => value !== undefined && !Object.hasOwn(names, name))?.[0]
  if (unknown === undefined) return undefined
  const known = Object.keys(names)
  const shown = JSON.stringify(unknown.slice(0, 60))
  const meant = known.find((name) => plain(name) === plain(unknown)) ??
    (known.length > listedMax ? nearest(unknown.slice(0, 60), known) : undefined)
  if (meant !== undefined) return `${what} has no option ${shown}; did you mean ${meant}?`
  return known.length === 0
    ? `${what} has no option ${shown}; it takes none`
    : `${what} has no option ${shown}; it has ${inWords(known)}`
}
