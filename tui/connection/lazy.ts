/** A lazily opened resource that all callers share. If opening fails, the next caller retries. */
export class Lazy<T> {
  readonly #open: () => Promise<T>;
  #opening: Promise<T> | null = null;
  #value: T | undefined;

  constructor(open: () => Promise<T>) {
    this.#open = open;
  }

  get value(): T | undefined {
    return this.#value;
  }

  get(): Promise<T> {
    this.#opening ??= this.#openAndCache();
    return this.#opening;
  }

  async #openAndCache(): Promise<T> {
    try {
      this.#value = await this.#open();
      return this.#value;
    } catch (error) {
      this.#opening = null;
      throw error;
    }
  }
}
