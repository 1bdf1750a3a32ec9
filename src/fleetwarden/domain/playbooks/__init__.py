"""Playbook model and the playbooks.yml parser."""
