export const { DATABASE_TOKEN: authToken, DATABASE_URL: url } = process.env

/** A user with a value of each type. */
export const sample = {
  joined: new Date("2024-02-29T12:34:56.789Z"),
  active: true,
  big: 2n ** 63n - 1n,
  score: 0.1,
  avatar: Buffer.from([0, 255, 128, 10]),
  settings: { theme: "dunkel 🌙", sizes: [1, null] }
}

export const sampleOf = (row) => Object.fromEntries(Object.keys(sample).map((name) => [name, row[name]]))
