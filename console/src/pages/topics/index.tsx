// Topics: the list, and the page of each topic.
import type { Route } from '../../lib';
import { TopicList } from './list';
import { TopicPage } from './topic';
import './style.css';

export const routes: Route[] = [
  { path: '/topics', render: () => <TopicList /> },
  { path: '/topics/:topic/:tab?', render: ({ topic = '', tab = 'records' }) => <TopicPage topic={topic} tab={tab} /> },
];
