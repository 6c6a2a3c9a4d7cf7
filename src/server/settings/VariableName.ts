/** Returns the environment variable of a setting: `data-dir` is `TITAN_DATA_DIR`. */
export const variableName = (name: string): string => `TITAN_${name.toUpperCase().replaceAll("-", "_")}`
