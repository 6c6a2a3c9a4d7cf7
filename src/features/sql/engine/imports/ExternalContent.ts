/**
 * Finds the full-text indexes that an import makes outdated. Such an index isn't in the imported
 * file, but takes its text from a table that the import replaces.
 */
import { contentOf, type Definition, folded, namesIn } from "../FileSchema.ts"

/**
 * Returns the full-text indexes among `kept` that take their text from one of `names`, perhaps
 * through views. `names` are in lower case (`folded`).
 */
export const indexesOver = (names: ReadonlySet<string>, kept: ReadonlyArray<Definition>): ReadonlyArray<Definition> => {
  const changed = new Set(names)
  const views = kept.filter(({ type }) => type === "view").map(({ name, sql }) => ({ name, used: namesIn(sql) }))
  // The loop also visits the names that it adds.
  for (const name of changed) {
    for (const view of views) if (view.used.has(name)) changed.add(folded(view.name))
  }
  return kept.filter((one) => changed.has(folded(contentOf(one) ?? "")))
}

const maintains = ({ sql, type }: Definition, index: Definition): boolean =>
  type === "trigger" && namesIn(sql).has(folded(index.name))

/**
 * Returns the dropped triggers that kept `indexes` up to date, so that the import can restore them.
 * Skips an index for which the imported file has triggers of its own.
 */
export const lostTriggers = (
  indexes: ReadonlyArray<Definition>,
  dropped: ReadonlyArray<Definition>,
  imported: ReadonlyArray<Definition>
): ReadonlyArray<Definition> => {
  const unmaintained = indexes.filter((index) => !imported.some((one) => maintains(one, index)))
  return dropped.filter((one) => unmaintained.some((index) => maintains(one, index)))
}
