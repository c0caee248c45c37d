"""What the worker runs."""

import logging

from sqlalchemy import func, select

import quark
from models import Contact, Upload, sessions

#: The lines that one transaction imports.
BATCH = 100

log = logging.getLogger(__name__)


@quark.task
def import_contacts(upload_id: int) -> None:
    """Resumes after its last report. A batch is safe to repeat, because `merge` adds no contact twice."""
    job = quark.current_job()
    with sessions() as session:
        upload = session.get_one(Upload, upload_id)
        tenant, emails = upload.tenant, upload.text.split()
    for first in range(job.progress["done"] if job.progress else 0, len(emails), BATCH):
        batch = emails[first : first + BATCH]
        with sessions.begin() as session:
            for email in batch:
                session.merge(Contact(tenant=tenant, email=email))
        job.report({"done": first + len(batch), "total": len(emails)})
    log.info("imported %d lines for %s", len(emails), tenant)


@quark.task
def send_digest(tenant: str) -> None:
    """Writes to the log where a real service would send a mail."""
    with sessions() as session:
        count = session.scalar(select(func.count()).where(Contact.tenant == tenant))
    log.info("digest for %s: %d contacts", tenant, count)
