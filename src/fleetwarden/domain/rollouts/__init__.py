"""Rollouts: the steps that replace the replicas of one service, with its backup, snapshot and jobs."""
