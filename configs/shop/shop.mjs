/** A shop with carts that expire, a worker that books orders, and a writer that publishes the sales report. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

const CART_TTL_MS = 15 * 60_000;
/** How long the shop recognizes a duplicate order. This must exceed the time that an order can spend in retries. */
const BOOKING_TTL_MS = 30 * 86_400_000;
const REPORT_INTERVAL_MS = 500;

// The tag {shop} puts these names on one shard, so that a transaction can change several of them.
export const ORDERS = 'orders{shop}';
export const REVENUE = 'revenue{shop}';
export const REPORT = 'report{shop}';
const cartKey = (customer) => `cart{shop}:${customer}`;
const bookingKey = (orderId) => `booking{shop}:${orderId}`;

export class Shop {
  #cluster;
  #cache;

  /** @param {import('concord').Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster;
    this.#cache = cluster.cache();
  }

  /** Adds an item, whose `price` is in cents. The cart expires 15 minutes after its last change. */
  async addToCart(customer, item) {
    await this.#cache.update(cartKey(customer), (items = []) => [...items, item], { expire_ms: CART_TTL_MS });
  }

  /** Replaces the cart with an order atomically. Returns the order, or undefined if the customer has no cart. */
  checkOut(customer) {
    return this.#cluster.transaction(async (tx) => {
      const items = await tx.get(cartKey(customer));
      if (items === undefined) return undefined;
      const order = { id: randomUUID(), customer, total: items.reduce((sum, item) => sum + item.price, 0) };
      tx.delete(cartKey(customer));
      tx.produce(ORDERS, order);
      return order;
    });
  }

  /** Starts a worker that adds each order to the revenue, and returns the worker's handle. */
  bookOrders() {
    return this.#cluster.queue(ORDERS).work((order) => this.#book(order));
  }

  /** Delivery is at least once. The booking commits together with the revenue, which makes this handler idempotent. */
  #book(order) {
    return this.#cluster.transaction(async (tx) => {
      const [booking, revenue = 0] = await Promise.all([tx.get(bookingKey(order.id)), tx.get(REVENUE)]);
      if (booking !== undefined) return;
      tx.set(bookingKey(order.id), order, { expire_ms: BOOKING_TTL_MS });
      tx.set(REVENUE, revenue + order.total);
    });
  }

  /**
   * Keeps the report up to date until `signal` is aborted. `render` turns the revenue into the report, and can be slow.
   * Every process can call this method: only the holder of the lock `report` writes.
   */
  publishReports(render, { signal } = {}) {
    const publish = (lock) => this.#publishWhileHeld(lock, render);
    // Unlike withLock(), an election survives the loss of its lock: it waits for the lock, and calls `publish` again.
    return this.#cluster.election('report').run({ pid: process.pid }, publish, { signal });
  }

  /** `signal` reports a lost lock, but a stalled process notices that too late. Only `fence` stops its write. */
  async #publishWhileHeld({ fence, signal }, render) {
    while (!signal.aborted) {
      // From this fenced read on, the shard rejects the writes of all earlier holders.
      const revenue = (await this.#cache.get(REVENUE, { fence })) ?? 0;
      await this.#cache.set(REPORT, await render(revenue), { fence });
      await sleep(REPORT_INTERVAL_MS, undefined, { signal });
    }
  }
}
