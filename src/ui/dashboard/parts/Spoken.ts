/**
 * Leaves out the amounts that change all the time, because a screen reader reads a text aloud
 * whenever it changes.
 */
export const withoutAmounts = (text: string): string =>
  text
    .replaceAll(/ for [\d.]+ (?:ms|s|min|h|days)\b/g, "")
    .replaceAll(/ [\d,]+ writes behind\b/g, " behind")
    .replaceAll(/ \([^()]+ of [^()]+\)/g, "")
