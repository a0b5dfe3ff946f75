/** Runs the shop's order worker and report writer until SIGTERM or Ctrl-C. Any number of copies can run. */
import { connect } from 'concord'; // In your own project, install and import 'concord-client'.
import { Shop } from './shop.mjs';

// In a drill, CONCORD_SECRET belongs to the operator who runs it, so the shop's secret has its own variable.
const { CONCORD_NODES = '127.0.0.1:7101', SESSION_TTL_MS = '10000', SHOP_SECRET } = process.env;
const cluster = await connect({ nodes: CONCORD_NODES.split(','), secret: SHOP_SECRET, ttl_ms: Number(SESSION_TTL_MS) });
const shop = new Shop(cluster);
const stop = new AbortController();

await Promise.all([
  // The worker handles the process's signals, and ends when its running jobs have finished.
  shop.bookOrders().finally(() => stop.abort()),
  shop.publishReports((revenue) => `Revenue: ${revenue} cents`, { signal: stop.signal }),
]);
await cluster.close();
