/**
 * The environment variables of all commands' settings. `Short.ts` loads only a few commands, and
 * needs this list to recognize the variables of the others. The list is empty here, and `bundle.ts`
 * fills it in `dist/cli/short.cjs`.
 */
export const variables: ReadonlyArray<string> = []
