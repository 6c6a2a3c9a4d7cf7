/** The code of `process/main.ts`, as a script for Node. The build replaces it by a bundle. */
export const source: string = `import(${JSON.stringify(new URL("../process/main.ts", import.meta.url).href)})`
