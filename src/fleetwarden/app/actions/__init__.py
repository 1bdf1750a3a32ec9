"""Operations on actions: proposals, approvals, freezes and external claims."""
