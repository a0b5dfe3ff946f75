/** Narrows the tables of the TUI, which must fit the width of the terminal. */

/** Omits each column in which all rows have the value that `usualValues` gives for it. */
export function omitUsualColumns(rows: readonly object[], usualValues: Readonly<Record<string, unknown>>): object[] {
  const usualKeys = Object.keys(usualValues).filter((key) =>
    rows.every((row) => Reflect.get(row, key) === usualValues[key]),
  );
  return rows.map((row) => Object.fromEntries(Object.entries(row).filter(([key]) => !usualKeys.includes(key))));
}
