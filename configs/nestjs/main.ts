/**
 * A NestJS application with @nestjs/bullmq and Bull Board, on Concord. Only this file mentions Concord.
 * Run it with `npm run example:nestjs -- [NODES] [PORT]` (default: 127.0.0.1:7101 and 3000).
 *
 *   POST /emails    add one job for each address in a JSON array; returns the job ids
 *   GET /queues     Bull Board
 */
import { NestFactory } from '@nestjs/core';
import { setDefaultBackendFactory } from 'bullmq';
import { connect } from 'concord';
import { createBullMQBackend } from 'concord/bullmq';
import { AppModule } from './app.module.js';

const [nodes = '127.0.0.1:7101', port = '3000'] = process.argv.slice(2);

// The only change: set the backend before NestJS creates the queues and workers.
const cluster = await connect({ nodes: nodes.split(',') });
setDefaultBackendFactory(createBullMQBackend(cluster));

const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'] });
// Bull Board has no authentication, so the application listens on loopback only.
await app.listen(port, '127.0.0.1');
console.log(`${await app.getUrl()}/queues`);

// Graceful shutdown: the workers need the cluster connection until their active jobs have finished.
await new Promise((resolve) => process.once('SIGINT', resolve).once('SIGTERM', resolve));
await app.close();
await cluster.close();
