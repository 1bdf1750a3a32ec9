def cause_of(story, finding):
    return ""
