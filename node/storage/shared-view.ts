import { type Lmdb, type View, viewOf } from './lmdb.js';

/** A read transaction with several users. It ends when the last user releases it. */
export class SharedView {
  readonly transaction: View;
  #users = 1;

  /** The caller is the first user. @throws an error of lmdb */
  constructor(db: Lmdb) {
    this.transaction = viewOf(db);
  }

  share(): this {
    this.#users++;
    return this;
  }

  release(): void {
    if (--this.#users === 0) this.transaction.done();
  }
}
