/** The number of insertions, deletions, substitutions and swaps of adjacent characters that turn `a` into `b`. */
export function editDistance(a: string, b: string): number {
  let twoRowsBack: number[] = [];
  let previousRow = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const substitutionCost = a[i - 1] === b[j - 1] ? 0 : 1;
      let distance = Math.min(
        cellAt(previousRow, j) + 1,
        cellAt(row, j - 1) + 1,
        cellAt(previousRow, j - 1) + substitutionCost,
      );
      if (i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1])
        distance = Math.min(distance, cellAt(twoRowsBack, j - 2) + 1);
      row.push(distance);
    }
    twoRowsBack = previousRow;
    previousRow = row;
  }
  return cellAt(previousRow, b.length);
}

function cellAt(row: readonly number[], index: number): number {
  return row[index] ?? Number.POSITIVE_INFINITY;
}
