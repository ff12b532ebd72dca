// Runs scripts/screenshot.ts with the browser and the fixtures of the tests.
import { defineConfig } from '@playwright/test';
import tests from '../playwright.config';

export default defineConfig({
  ...tests,
  testDir: '.',
  testMatch: 'screenshot.ts',
  outputDir: '../test-results/screenshot',
  timeout: 20 * 60_000,
});
