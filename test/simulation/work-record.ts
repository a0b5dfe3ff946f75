/** Records what producers and workers requested, were told and got, line by line: in memory, or in journals that outlive their writers. */
import type { Delivery, Facts, Product, Word } from './work-judge.js';

/** A line about a row. Later lines may add to the same row. */
export interface WorkLine {
  readonly table: 'product' | 'delivery' | 'word' | 'redrive' | 'limit';
  /** The key of the row: unique in its table. */
  readonly key: string;
  readonly is: object;
}

/** The state of a request until its outcome is recorded. */
const NOT_TOLD = { told: Number.POSITIVE_INFINITY, ending: 'unknown' } as const;

export class WorkRecord {
  readonly #rows = new Map<WorkLine['table'], Map<string, object>>();

  add({ table, key, is }: WorkLine): void {
    const rows = this.#rows.get(table) ?? new Map<string, object>();
    this.#rows.set(table, rows);
    const row = rows.get(key);
    if (row === undefined) rows.set(key, { ...is });
    else Object.assign(row, is);
  }

  /** The facts for the judge. */
  get facts(): Pick<Facts, 'products' | 'deliveries' | 'words' | 'redrives' | 'limits'> {
    const deliveries = this.#rows.get('delivery') as Map<string, Delivery> | undefined;
    const words = this.#all<Word & { readonly delivery: string }>('word').map((word) => {
      const of = deliveries?.get(word.delivery);
      if (of === undefined) throw new Error(`a worker action refers to unknown delivery ${word.delivery}`);
      return { ...NOT_TOLD, ...word, of };
    });
    return {
      products: this.#all<Product>('product').map((product) => ({ ...NOT_TOLD, ...product })),
      deliveries: [...(deliveries?.values() ?? [])],
      words,
      redrives: this.#all('redrive'),
      limits: this.#all('limit'),
    };
  }

  #all<Row>(table: WorkLine['table']): Row[] {
    return [...(this.#rows.get(table)?.values() ?? [])] as Row[];
  }
}
